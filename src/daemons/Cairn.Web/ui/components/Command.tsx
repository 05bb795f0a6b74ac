import { useState } from "preact/hooks";

interface CommandProps {
  text: string;
}

/** Shows text for a shell, with a button that copies it. */
export function Command({ text }: CommandProps) {
  const [copiedText, setCopiedText] = useState("");

  async function copy() {
    await navigator.clipboard.writeText(text);
    setCopiedText(text);
  }

  return (
    <div class="command">
      <pre>{text}</pre>
      <button type="button" onClick={copy}>
        {copiedText === text ? "Copied" : "Copy"}
      </button>
    </div>
  );
}
