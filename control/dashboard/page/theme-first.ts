/**
 * Applies the saved theme (frame/theme.ts) before the first paint, so that the page does not flash.
 */
const chosenTheme = localStorage.getItem("end-theme");
if (chosenTheme !== null) document.documentElement.dataset.theme = chosenTheme;
