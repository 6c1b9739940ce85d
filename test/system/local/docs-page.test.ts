import { describe, expect, it } from "vitest";
import { docsPage } from "../../../local/http/docs-page.ts";
import { page } from "../../../scripts/docs/markdown.ts";
import { routes } from "../../../shared/api/routes.ts";
import { useOwnService } from "../docs/own-service.ts";

const service = useOwnService();
const document = JSON.parse(page("docs/openapi.json"));

describe("the page at /docs", () => {
  it("lists all routes, fields and problems, and opens when a browser asks for the service's address", async () => {
    const response = await fetch(service.baseUrl, { headers: { accept: "text/html,*/*" } });
    const html = await response.text();

    expect([response.status, response.headers.get("content-type")]).toEqual([200, "text/html; charset=utf-8"]);
    expect(response.url).toBe(`${service.baseUrl}/docs`);
    for (const { method, path } of routes) expect(html).toContain(`<b>${method}</b> <code>${path}</code>`);
    for (const code of document.components.schemas.Problem.properties.code.enum) expect(html).toContain(code);
    for (const field of ["deduplicationId", "leaseSeconds", "deliveryIds", "onePhase"]) {
      expect(html).toContain(`<code>${field}</code>`);
    }
  });

  it("loads nothing, and has no broken links", () => {
    const html = docsPage(document);
    const ids = new Set([...html.matchAll(/ id="([^"]+)"/g)].map(([, id]) => id));
    const links = [...html.matchAll(/ href="#([^"]+)"/g)].map(([, id]) => id);

    expect(html).not.toMatch(/<script|<link|<img| src=|https?:\/\/[^ ]+"/);
    expect(links.length).toBeGreaterThan(50);
    expect(links.filter((id) => !ids.has(id))).toEqual([]);
  });

  it("shows markup in the document as text", () => {
    const html = docsPage({ ...document, info: { ...document.info, title: "<b>&", description: "**a** `<i>`" } });

    expect(html).toContain("<h1>&lt;b&gt;&amp; ");
    expect(html).toContain("<p><b>a</b> <code>&lt;i&gt;</code></p>");
  });
});
