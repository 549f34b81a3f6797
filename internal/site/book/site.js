// Draws the blocks fenced as mermaid. Mermaid has 3 MB, so only pages with a diagram load it.
(() => {
  const blocks = [...document.querySelectorAll("pre > code.language-mermaid")];
  if (blocks.length === 0) {
    return;
  }
  const diagrams = blocks.map((code) => ({ source: code.textContent, element: code.parentElement }));
  let drawnIn;
  let count = 0;

  async function draw() {
    const scheme = getComputedStyle(document.documentElement).colorScheme;
    if (scheme === drawnIn) {
      return;
    }
    drawnIn = scheme;
    mermaid.initialize({ startOnLoad: false, theme: scheme === "dark" ? "dark" : "neutral" });
    for (const diagram of diagrams) {
      const { svg } = await mermaid.render(`diagram-${count++}`, diagram.source);
      const element = Object.assign(document.createElement("div"), { className: "diagram", innerHTML: svg });
      diagram.element.replaceWith(element);
      diagram.element = element;
    }
  }

  const script = document.createElement("script");
  script.src = `${path_to_root}mermaid/dist/mermaid.tiny.js`;
  script.onload = () => {
    draw();
    // mdBook's theme is a class of the root element.
    new MutationObserver(draw).observe(document.documentElement, { attributeFilter: ["class"] });
  };
  document.head.append(script);
})();
