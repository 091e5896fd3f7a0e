// Uses the dashboard in headless Chromium. TestBrowser passes the URL of its server. With $SCREENSHOTS, pictures go to that directory.
// docs/dashboard.png is fleet-broken-wide.png.
import assert from "node:assert/strict";
import os from "node:os";
import { chromium } from "playwright-core";

const server = process.argv[2];
const ui = `${server}/tools/ui/`;

/**
 * Sends a request to the API server as the administrator.
 * @param {string} method
 * @param {string} path
 * @param {object} [body]
 */
async function api(method, path, body) {
  const type = method === "PATCH" ? "application/strategic-merge-patch+json" : "application/json";
  const headers = { Authorization: "Bearer admin-token", "Content-Type": type };
  const response = await fetch(`${server}/cluster${path}`, { method, headers, body: JSON.stringify(body) });
  assert.ok(response.ok, `${method} ${path}: ${response.status}`);
  return response.json();
}

const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM,
  args: ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
});
const wide = { width: 1280, height: 800 };
const page = await browser.newPage({ viewport: wide });
page.setDefaultTimeout(90000);

/** @type {string[]} */
const errors = [];
page.on("pageerror", (error) => errors.push(error.message));
page.on("dialog", (dialog) => errors.push(`dialog: ${dialog.message()}`));
page.on("console", (message) => {
  if (message.type() === "error" && !message.text().startsWith("Failed to load resource")) {
    errors.push(message.text()); // such as a violation of the content security policy
  }
});

/** @param {string | RegExp} text */
const see = (text) => page.getByText(text).first().waitFor();
/** @param {string} name */
const follow = (name) => page.getByRole("link", { name, exact: true }).first().click();
/** @param {number} n */
const rows = (n) =>
  page.waitForFunction((want) => document.querySelectorAll(".rows tbody > tr:not(.problems)").length === want, n);

/**
 * Checks that the page fits a wide and a narrow window.
 * @param {string} name
 */
async function inspect(name) {
  for (const [suffix, viewport, colorScheme] of /** @type {const} */ ([["narrow", { width: 390, height: 800 }, "dark"], ["wide", wide, "light"]])) {
    await page.setViewportSize(viewport);
    await page.emulateMedia({ colorScheme });
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} overflows a ${suffix} window`);
    if (process.env.SCREENSHOTS) {
      await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}-${suffix}.png` });
    }
  }
  console.log(`ok ${name}`);
}

/** @param {string} token */
async function logIn(token) {
  await page.getByLabel("Bearer token").fill(token);
  await page.keyboard.press("Enter");
}

try {
  await page.goto(`${ui}?kind=pods`);
  await logIn("wrong");
  await see("does not accept this token");
  await inspect("login");
  await logIn("admin-token");
  await rows(9);
  assert.deepEqual((await page.context().cookies()).map((cookie) => [cookie.path, cookie.httpOnly]), [["/tools/ui", true]]);
  await see(/^(CrashLoopBackOff|Error)$/);
  await inspect("pods");

  // Search and move by keyboard. Live updates keep the text and the focus.
  await page.keyboard.press("/");
  await page.keyboard.type("storefront");
  await rows(4);
  await page.keyboard.press("ArrowDown");
  const focused = await page.locator("a.name:focus").textContent();
  await api("PATCH", "/apis/apps/v1/namespaces/shop/deployments/storefront?fieldManager=kubectl-scale", { spec: { replicas: 6 } });
  await rows(6);
  assert.equal(await page.locator("a.name:focus").textContent(), focused);
  assert.equal(await page.locator("#search").inputValue(), "storefront");
  await page.keyboard.press("Enter");
  await follow("Logs");
  await see("<img src=x onerror=alert(1)>");
  const log = await page.locator("#log").textContent();
  await page.waitForFunction((old) => document.getElementById("log")?.textContent !== old, log);
  assert.equal(await page.locator("main img").count(), 0);
  await inspect("logs");

  // A log stays still while its earlier lines are being read.
  await page.setViewportSize({ width: 1280, height: 400 });
  await page.waitForFunction(() => {
    const pre = document.getElementById("log");
    pre?.scrollTo(0, 0);
    return document.body.classList.contains("reading");
  });
  const still = await page.locator("#log").textContent();
  await page.waitForResponse((response) => response.url().includes("tab=Logs"));
  await page.waitForResponse((response) => response.url().includes("tab=Logs"));
  assert.equal(await page.locator("#log").textContent(), still);
  await page.locator("#log").evaluate((pre) => pre.scrollTo(0, pre.scrollHeight));
  await page.waitForFunction((old) => document.getElementById("log")?.textContent !== old, still);
  await page.setViewportSize(wide);
  await follow("Owners");
  await follow("storefront");
  await follow("Owners");
  await page.locator(".tree li li li").nth(5).waitFor();
  await inspect("owners");
  await follow("YAML");
  await see("replicas: 6");
  await inspect("yaml");

  await api("PATCH", "/apis/apps/v1/namespaces/shop/deployments/catalog?fieldManager=kubectl-edit", {
    spec: { paused: true, template: { spec: { containers: [{ name: "catalog", image: "example.com/catalog:1.5", env: [{ name: "CACHE", value: "on" }] }] } } },
  });
  await page.goto(`${ui}?kind=deployments.apps&object=shop/catalog&tab=History`);
  await see("Updated by kubectl-edit");
  await page.locator("ins", { hasText: "catalog:1.5" }).waitFor();
  await inspect("history");
  const collapsed = page.locator("details", { hasText: "DeploymentPaused" }).first();
  await collapsed.locator("summary").first().press("Enter");
  await api("PATCH", "/apis/apps/v1/namespaces/shop/deployments/catalog?fieldManager=kubectl-label", { metadata: { labels: { tier: "backend" } } });
  await see("Updated by kubectl-label");
  assert.ok(await collapsed.locator(":scope > :is(.diff, .versions)").isVisible(), "an update leaves an expanded version open");

  await follow("Overview");
  await see("Needs attention");
  await see(`of ${os.availableParallelism()} cores`); // the three nodes share the machine
  await inspect("overview");
  await page.keyboard.press("/");
  await page.keyboard.type("checkout");
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "ReplicaSets" }).waitFor();
  await inspect("search");
  await page.locator("section[data-key=pods] a.name").click();
  await see("Exit code 1.");
  await see("cannot reach the database");
  await inspect("crash");
  await page.goto(`${ui}?kind=deployments.apps`);
  await follow("recommender");
  await see("Why it is in this state");
  await inspect("stuck");
  await page.goto(`${ui}?kind=pods&q=recommender`);
  await page.locator(".rows a.name").click();
  await see("Why it is not scheduled");
  await page.getByRole("row", { name: /node-2 Insufficient memory.*memory: requests/ }).waitFor();
  await inspect("unscheduled");

  await follow("Events");
  await page.locator(".rows").waitFor();
  await inspect("events");
  await follow("All kinds");
  await inspect("kinds");
  await follow("CronJobs");
  await see("No CronJobs");
  await inspect("empty");

  await page.getByLabel("Namespace").fill("default");
  await page.keyboard.press("Enter");
  await see("No CronJobs in default");
  await follow("Show all");

  await follow("Queues");
  await see("orders");
  await page.context().setOffline(true);
  await see("The dashboard is not responding");
  await page.context().setOffline(false);
  await page.locator("#offline").waitFor({ state: "hidden" });
  await fetch(`${server}/outage`, { method: "POST" });
  await see("The API server is unavailable (no quorum)");
  await inspect("outage");
  await api("PATCH", "/api/v1/namespaces/shop/secrets/database", { stringData: { password: "swordplay" } });
  await page.goto(`${ui}?kind=secrets&object=shop/database&tab=History`);
  await see("The API server is unavailable");
  await fetch(`${server}/outage`, { method: "DELETE" });
  await see("(hidden, change 1)");
  await page.locator("#offline").waitFor({ state: "hidden" });
  assert.doesNotMatch(await page.content(), /swordfish|swordplay|c3dv/);

  // A service account without permissions sees nothing, and is logged out when it is deleted.
  const account = "/api/v1/namespaces/shop/serviceaccounts/intern";
  await page.getByRole("button", { name: "Log out" }).click();
  await logIn((await api("POST", `${account}/token`, { spec: {} })).status.token);
  await page.getByRole("button", { name: "Log out" }).waitFor();
  assert.equal(await page.getByRole("link", { name: "Pods", exact: true }).count(), 0);
  await page.goto(`${ui}?kind=pods&ns=shop`);
  await see("You do not have permission");
  await inspect("forbidden");
  await api("DELETE", account);
  await see("expired or was revoked");
  await logIn("admin-token");
  await rows(11);

  // A control plane with agents: its charts need no script, and its problems appear while the page is open.
  await page.goto(`${server}/fleet/`);
  await logIn("admin-token");
  await page.locator(".title .badge.good").waitFor();
  await page.getByRole("img", { name: /^Units by state in the last hour: 2 ready.*1 waiting/ }).waitFor();
  await inspect("fleet");
  const plain = await browser.newPage({ javaScriptEnabled: false, extraHTTPHeaders: { Authorization: "Bearer admin-token" } });
  await plain.goto(`${server}/fleet/`);
  assert.ok(await plain.locator(".chart path.good").isVisible());
  await plain.close();
  await fetch(`${server}/fleet/break`, { method: "POST" });
  await see("MachineNotReady");
  await see("CrashLoop");
  await page.locator(".title .badge.bad").waitFor();
  assert.ok(await page.locator(".chart path.bad").first().isVisible(), "a series that an update adds is drawn");
  await inspect("fleet-broken");
  await follow("Tasks");
  await page.locator("tr.problems").first().waitFor();
  await inspect("fleet-tasks");
  await follow("crashloop");
  await see("What to do:");
  await inspect("fleet-task");
  await page.goto(`${server}/fleet/?kind=workers.example.com&object=b`);
  await page.locator("section[data-key=former] a.name").waitFor();
  await inspect("fleet-lost");

  // A tenant logs in with a token from a kubeconfig, and keeps a search while changing the namespace. A long name leaves room on a phone.
  await page.getByRole("button", { name: "Log out" }).click();
  await logIn(await (await fetch(`${server}/fleet/token`)).text());
  await see("Not shown, because you lack the permission");
  await inspect("tenant");
  await follow("Tasks");
  await page.locator("#search").fill("long");
  await rows(1);
  await page.getByLabel("Namespace").fill("kube-system");
  await page.keyboard.press("Enter");
  await see("You do not have permission");
  await page.getByLabel("Namespace").fill("default");
  await page.keyboard.press("Enter");
  await rows(1);
  await page.setViewportSize({ width: 390, height: 800 });
  assert.ok(await page.getByRole("columnheader", { name: "Phase" }).evaluate((th) => th.getBoundingClientRect().right <= innerWidth));
  await inspect("tenant-tasks");
  assert.deepEqual(errors, []);
} catch (error) {
  console.error(page.url(), errors, await page.locator("body").innerText());
  throw error;
} finally {
  await browser.close();
}
