// Keeps a server-rendered page current: it loads the page's URL again and applies the differences. It never builds HTML from text.

const defaultInterval = 2000;
const offline = /** @type {HTMLElement} */ (document.getElementById("offline"));

/** @type {XMLHttpRequest | undefined} */
let request;
let timer = 0;
let ended = false;

/** @param {number} delay in milliseconds */
function schedule(delay) {
  clearTimeout(timer);
  timer = setTimeout(refresh, delay);
}

function interval() {
  return Number(document.getElementById("main")?.dataset.interval ?? defaultInterval);
}

// Unlike fetch with DOMParser, XMLHttpRequest parses a document without an exception to the Trusted Types policy.
function refresh() {
  request?.abort();
  if (document.hidden || ended) {
    return;
  }
  const current = new XMLHttpRequest();
  const started = performance.now();
  request = current;
  current.open("GET", location.href);
  current.responseType = "document";
  current.timeout = 40000;
  current.onload = current.onerror = current.ontimeout = () => {
    show(current.status, current.responseXML);
    // A page that is slow to render is reloaded less often.
    schedule(Math.min(15000, Math.max(interval(), 3 * (performance.now() - started))));
  };
  current.send();
}

/**
 * @param {number} status
 * @param {Document | null} page
 */
function show(status, page) {
  if (status === 401) {
    // The response is the login page. Reloading would lose its explanation.
    ended = true;
    document.body.replaceWith(page?.body ?? document.createElement("body"));
    document.getElementById("token")?.focus();
    return;
  }
  const away = !page?.getElementById("main") || status >= 500 || status === 429;
  document.body.classList.toggle("stale", away);
  offline.hidden = !away;
  if (!page || away) {
    const title = page?.getElementById("failure")?.textContent ?? "The dashboard is not responding";
    const message = page?.getElementById("failure-message")?.textContent;
    const text = `${title}${message ? ` (${message})` : ""}. This page may be out of date. Retrying…`;
    if (offline.textContent !== text) {
      offline.textContent = text;
    }
    return;
  }
  const copying = getSelection()?.isCollapsed === false && !(document.activeElement instanceof HTMLInputElement);
  // A log has only its last lines, so an update would move the ones that are being read.
  const log = document.getElementById("log");
  const reading = log !== null && log.scrollHeight - log.scrollTop - log.clientHeight >= 8;
  document.body.classList.toggle("reading", reading);
  if (document.body.classList.toggle("paused", copying || reading)) {
    return;
  }
  document.title = page.title;
  for (const id of ["navigation", "header", "main"]) {
    const old = document.getElementById(id);
    const next = page.getElementById(id);
    if (old && next) {
      update(old, next);
    }
  }
  scrollLog();
}

/**
 * Nodes with the same key are updated in place, which keeps focus, typed text and scroll positions.
 * @param {Node} node
 */
function key(node) {
  return node instanceof Element ? `${node.nodeName} ${node.id} ${node.getAttribute("data-key")}` : node.nodeName;
}

/**
 * @param {Node} old
 * @param {Node} next
 */
function update(old, next) {
  if (old.isEqualNode(next)) {
    return;
  }
  if (!(old instanceof Element && next instanceof Element)) {
    old.nodeValue = next.nodeValue;
    return;
  }
  if (old instanceof HTMLDetailsElement) {
    next.toggleAttribute("open", old.open);
  }
  for (const name of old.getAttributeNames().filter((name) => !next.hasAttribute(name))) {
    old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) !== value) {
      old.setAttribute(name, value);
    }
  }
  /** @type {Map<string, ChildNode[]>} */
  const unused = new Map();
  for (const child of [...old.childNodes].reverse()) {
    const same = unused.get(key(child)) ?? [];
    same.push(child);
    unused.set(key(child), same);
  }
  const children = [...next.childNodes].map((child) => {
    const match = unused.get(key(child))?.pop();
    if (match) {
      update(match, child);
    }
    return match ?? child;
  });
  for (const child of [...unused.values()].flat()) {
    child.remove();
  }
  const focused = document.activeElement;
  let position = old.firstChild;
  for (const child of children) {
    if (child === position) {
      position = child.nextSibling;
    } else {
      old.insertBefore(child, position);
    }
  }
  if (focused instanceof HTMLElement && focused !== document.activeElement) {
    focused.focus({ preventScroll: true }); // moving a node takes its focus
  }
}

function scrollLog() {
  const log = document.getElementById("log");
  log?.scrollTo(0, log.scrollHeight);
}

document.addEventListener("input", (event) => {
  const input = event.target;
  if (!(input instanceof HTMLInputElement)) {
    return;
  }
  if (input.id === "search") {
    const url = new URL(location.href);
    url.searchParams.set("q", input.value);
    url.searchParams.delete("page");
    history.replaceState(null, "", url);
    request?.abort();
    schedule(150);
  } else if (input.id === "namespace" && (!(event instanceof InputEvent) || event.inputType === "insertReplacementText")) {
    input.form?.requestSubmit(); // a suggestion was chosen
  }
});

// "/" focuses the search of the page or else that of all kinds, and the arrow keys move from there through the rows.
document.addEventListener("keydown", (event) => {
  const search = document.getElementById("search") ?? document.getElementById("find");
  if (!search || event.ctrlKey || event.metaKey || event.altKey) {
    return;
  }
  const stops = [search, ...document.querySelectorAll(".rows a.name")];
  const index = stops.findIndex((stop) => stop === event.target);
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  const slash = event.key === "/" && !(event.target instanceof HTMLInputElement);
  const next = slash ? search : step && index >= 0 && stops[index + step];
  if (next instanceof HTMLElement) {
    event.preventDefault();
    next.focus();
  }
});

document.addEventListener("visibilitychange", () => schedule(0));
document.documentElement.classList.add("scripted");
document.querySelector("#navigation [aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });
scrollLog();
schedule(interval());
