// Ends the sign-in in the browser's other tabs too. Their open connections would otherwise outlive the cookie.

const tabs = new BroadcastChannel("sign-out")

// This page is hidden only after the response has removed the cookie.
document.querySelector("form.sign-out").addEventListener("submit", () => {
  addEventListener("pagehide", () => tabs.postMessage(null), { once: true })
})

// A reload would repeat a POST, and an address with a fragment would only scroll.
tabs.addEventListener("message", () => location.replace(location.href.split("#")[0]))
