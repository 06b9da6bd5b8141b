// At SIGTERM, Next.js waits for its connections and for `after` without a limit. This adds the deadline.
export async function register() {
  if (process.env.NEXT_RUNTIME === "nodejs") {
    const { shutdown } = await import("streamkeeper/answers")
    process.once("SIGTERM", async () => {
      // The deadline must exceed your longest answer.
      await shutdown({ timeout: Number(process.env.SHUTDOWN_SECONDS ?? 600) })
      // A visible tab polls, so its connection may never close. Exit anyway, after 10 s for other requests.
      setTimeout(() => process.exit(), 10_000)
    })
  }
}
