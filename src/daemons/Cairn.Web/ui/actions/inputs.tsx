import type { Api } from "../api/types";

interface FieldInputProps {
  field: Api["ActionField"];
  value: string;
  onChange: (value: string) => void;
}

/** The labeled input for one field of an action. */
export function FieldInput(props: FieldInputProps) {
  return props.field.kind === "flag" ? <FlagInput {...props} /> : <TextInput {...props} />;
}

function FlagInput({ field, value, onChange }: FieldInputProps) {
  return (
    <label class="flag">
      <input
        type="checkbox"
        name={field.key}
        checked={value === "true"}
        onChange={(event) => onChange(String(event.currentTarget.checked))}
      />
      {field.label}
    </label>
  );
}

/** The first example of the field is its placeholder. If it has several, they are also offered as suggestions. */
function TextInput({ field, value, onChange }: FieldInputProps) {
  const placeholder = field.examples[0] && `such as ${field.examples[0]}`;
  const suggestions = field.examples.length > 1 ? field.examples : [];
  const suggestionsId = `examples-${field.key}`;
  return (
    <label>
      <span>
        {field.label}
        {!field.is_required && <span class="muted"> (optional)</span>}
      </span>
      <input
        name={field.key}
        value={value}
        onInput={(event) => onChange(event.currentTarget.value)}
        placeholder={placeholder}
        list={suggestionsId}
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
      />
      <datalist id={suggestionsId}>
        {suggestions.map((suggestion) => (
          <option value={suggestion} />
        ))}
      </datalist>
    </label>
  );
}

interface ConfirmationInputProps {
  /** The text that the user must type. */
  expected: string;
  value: string;
  onChange: (value: string) => void;
}

/** The input in which the user confirms a destructive action. */
export function ConfirmationInput({ expected, value, onChange }: ConfirmationInputProps) {
  return (
    <label>
      <span>
        To confirm, type <code>{expected}</code>
      </span>
      <input
        name="confirmation"
        autocomplete="off"
        autocapitalize="off"
        value={value}
        onInput={(event) => onChange(event.currentTarget.value)}
      />
    </label>
  );
}
