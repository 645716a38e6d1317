/** The theme follows the system until the user switches it. theme-first.ts restores the choice. */

const isDark = matchMedia("(prefers-color-scheme: dark)");

export function switchTheme(): void {
  const { dataset } = document.documentElement;
  const shown = dataset.theme ?? (isDark.matches ? "dark" : "light");
  dataset.theme = shown === "dark" ? "light" : "dark";
  localStorage.setItem("end-theme", dataset.theme);
}
