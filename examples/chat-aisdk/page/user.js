// A page belongs to the user for whom it was loaded. Another tab may change the login at any time.

/** The application sets this cookie. */
const currentUser = () => /(?:^|; )user=([^;]+)/.exec(document.cookie)?.[1]

export const user = currentUser()
export const hasUserChanged = () => currentUser() !== user

/** Returns whether the user has changed. The caller must then neither keep nor send any text. */
export function reloadForNewUser() {
  if (!hasUserChanged()) return false
  location.reload()
  return true
}

addEventListener("focus", reloadForNewUser)
addEventListener("pageshow", reloadForNewUser)
