// Light and dark. The system's preference applies until the user chooses the other one.

const KEY = "roo-theme";
const { style } = document.documentElement;

export function restoreTheme() {
  try {
    style.colorScheme = localStorage.getItem(KEY) ?? "";
  } catch {
    // The browser blocks storage.
  }
}

export function toggleTheme() {
  const opposite = matchMedia("(prefers-color-scheme: dark)").matches ? "light" : "dark";
  style.colorScheme = style.colorScheme === opposite ? "" : opposite;
  try {
    localStorage.setItem(KEY, style.colorScheme);
  } catch {
    // The choice lasts until the next page load.
  }
}
