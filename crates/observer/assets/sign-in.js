// Keeps the fragment of the address across the sign-in. The server never sees it, but its redirect inherits it.

document.getElementById("sign-in").action += location.hash
