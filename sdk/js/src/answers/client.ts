/**
 * A `fetch` for the browser that continues an answer after its connection breaks.
 *
 * @module
 */

import { createResumable, type ResumableFetch, type ResumableFetchOptions } from "./resumable.ts"
import { ResumeError } from "./resume-error.ts"
import type { WatchedAnswer } from "./watcher.ts"

export type { ResumableFetchOptions, ResumableFetch } from "./resumable.ts"
export { ResumeError, type ResumeErrorCode } from "./resume-error.ts"
export { withUnsaved } from "./unsaved.ts"
export type { WatchedAnswer } from "./watcher.ts"

/** The result of {@link resumableFetch}. */
export type WatchingFetch = ResumableFetch & {
  /**
   * Calls `onChange` whenever the page should load the history: after the first check, when another
   * device's answer begins, when any answer ends, and after a request has failed. Watch only while
   * the page is idle. Returns the function that ends the watch.
   *
   * If the page does not resume a running answer, `onChange` is called once more for that answer,
   * because its question may not have been saved at the first call.
   *
   * A visible page checks the resume route at once, then after each `checkInterval`, and when it is
   * shown or comes online. If a check or `onChange` fails, it is repeated, and the pause doubles up
   * to 60 s.
   *
   * Checks use the option `fetch`, and the headers and credentials of the newest call. After a
   * reload, there is no call yet, so add a login header in the option `fetch`. The console shows one
   * warning if a check is refused, and one if `onChange` fails.
   *
   * Load the history with `signal`. It is aborted when the page sends a question, is hidden or ends
   * the watch.
   */
  watch(onChange: (signal: AbortSignal, answer: WatchedAnswer) => unknown): () => void
}

/**
 * Returns a `fetch` that continues a response of `keep` or `resume` when its connection breaks or
 * falls silent. It never repeats a request of the caller. Other responses pass unchanged.
 *
 * If the first request breaks before its response begins, the call rejects, as `fetch` does.
 *
 * If a body ends without showing whether it is whole, one request to the resume route checks it.
 * The body counts as complete if that request fails or takes more than 2 s, or if the answer has
 * been replaced or deleted by then.
 *
 * @param resumeUrl the route that calls `resume` with its request. It receives the headers and
 *   credentials of the caller's request
 */
export function resumableFetch(
  resumeUrl: string | URL,
  options: ResumableFetchOptions = {},
): WatchingFetch {
  const { resumable, watcher } = createResumable(resumeUrl, options)
  const warnings = new Set()

  function warnOnce(text: string, error: unknown) {
    if (!warnings.has(text)) console.warn(text, error)
    warnings.add(text)
  }

  function onResult(error: unknown) {
    if (error instanceof ResumeError && error.code === "refused")
      warnOnce("`watch` was refused. Add your login in the option `fetch`.", error)
  }

  const watch: WatchingFetch["watch"] = (onChange) => {
    if (typeof onChange !== "function")
      throw new ResumeError("invalid_option", "`watch` needs a function.")
    return watcher.watch(async (signal, answer) => {
      try {
        await onChange(signal, answer)
      } catch (error) {
        if (!signal.aborted) warnOnce("The function of `watch` has failed.", error)
        throw error
      }
    }, onResult)
  }
  return Object.assign(resumable, { watch })
}
