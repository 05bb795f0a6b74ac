const HTML_COMMENT = /<!--.*?-->/gs;
const CODE_FENCE = /^ *```\w*$/m;
/** Captures the text of a link. */
const LINK = /\[([^\]]+)\]\([^)]+\)/g;
/** Matches an empty line, or the start of a list item. */
const PARAGRAPH_BREAK = /\n\n|^ *- /m;
/** Captures code or bold text, so that splitting at it keeps it as a part. */
const INLINE_MARKUP = /(`[^`]+`|\*\*[^*]+\*\*)/;
const INLINE_CODE = /^`.+`$/s;
const BOLD_TEXT = /^\*\*.+\*\*$/;

interface TextProps {
  text: string;
}

/**
 * Shows a section of a guide. It supports only the Markdown that those need: code, bold text, lists and paragraphs.
 * Links become plain text, and list items become paragraphs.
 */
export function Markdown({ text }: TextProps) {
  // Splitting at the fences yields prose and code blocks in turn, starting with prose.
  const blocks = text.replace(HTML_COMMENT, "").split(CODE_FENCE);
  return <>{blocks.map((block, index) => (index % 2 === 0 ? <Prose text={block} /> : <CodeBlock text={block} />))}</>;
}

function CodeBlock({ text }: TextProps) {
  return (
    <div>
      <h3>An example; check its names before you run it</h3>
      <pre>{text.trim()}</pre>
    </div>
  );
}

function Prose({ text }: TextProps) {
  const withoutLinks = text.replace(LINK, "$1");
  const paragraphs = withoutLinks.split(PARAGRAPH_BREAK).filter((paragraph) => paragraph.trim() !== "");
  return (
    <>
      {paragraphs.map((paragraph) => (
        <p>{paragraph.split(INLINE_MARKUP).map(renderInline)}</p>
      ))}
    </>
  );
}

function renderInline(part: string) {
  if (INLINE_CODE.test(part)) {
    return <code>{part.slice(1, -1)}</code>;
  }
  if (BOLD_TEXT.test(part)) {
    return <b>{part.slice(2, -2)}</b>;
  }
  return part;
}
