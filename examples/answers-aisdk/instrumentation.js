// At SIGTERM, Next.js waits for its connections and for `after` without a limit. This adds the deadline.
export async function register() {
  if (process.env.NEXT_RUNTIME === "nodejs") {
    const { shutdown } = await import("streamkeeper/answers")
    process.once("SIGTERM", async () => {
      // The deadline must exceed your longest answer.
      await shutdown({ timeout: Number(process.env.SHUTDOWN_SECONDS ?? 600) })
      // The checks of a visible tab can keep a connection open for ever. Other requests have 10 s more.
      setTimeout(() => process.exit(), 10_000)
    })
  }
}
