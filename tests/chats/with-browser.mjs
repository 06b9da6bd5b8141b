// Adds the tabs in Chromium to the same process.

import "./without-browser.mjs"
import "./tabs.test.mjs"
