using System.Globalization;
using System.Text.Json;
using Cairn.Hosting;
using static Cairn.Maps.Stats.RemedyFormatter;

namespace Cairn.Web.Actions;

/// <param name="Confirm">The name that the user has typed, for a destructive action.</param>
/// <param name="Identity">See <see cref="ActionPlan.Identity"/>.</param>
internal sealed record ActionRequest(
    IReadOnlyDictionary<string, JsonElement> Arguments,
    string? Confirm = null,
    string? Identity = null
);

/// <summary>The validated values of an action's fields.</summary>
internal sealed class ActionArguments
{
    private readonly ConsoleAction _action;
    private readonly Dictionary<string, string[]> _values = [];

    /// <exception cref="AdminException">An argument is unknown, is missing, or has the wrong type.</exception>
    public ActionArguments(ConsoleAction action, IReadOnlyDictionary<string, JsonElement> given)
    {
        string? unknown = given.Keys.Except(action.Fields.Select(static field => field.Key)).FirstOrDefault();
        if (unknown is not null)
        {
            throw new AdminException(ErrorCode.InvalidArgument, $"unknown argument '{unknown}'");
        }

        _action = action;
        foreach (ActionField field in action.Fields)
        {
            _values.Add(field.Key, Read(field, given.GetValueOrDefault(field.Key)));
        }
    }

    /// <summary>The value of a text field, which is empty if an optional one was not given.</summary>
    public string this[string key] => Find(key) ?? "";

    /// <summary>Returns the value of a text field, or null if it was not given.</summary>
    public string? Find(string key) => _values[key].FirstOrDefault();

    public string[] GetList(string key) => _values[key];

    public bool IsSet(string key) => _values[key].Length > 0;

    /// <summary>Parses a text field as a size. Returns null if it was not given.</summary>
    public long? GetBytes(string key)
    {
        string? text = Find(key);
        if (text is null)
        {
            return null;
        }

        return QuantityParser.ParseBytes(text)
            ?? throw new FormatException($"invalid size '{text}': expected a value such as 100GiB");
    }

    /// <summary>Parses a text field as a duration. Returns null if it was not given.</summary>
    public TimeSpan? GetDuration(string key)
    {
        string? text = Find(key);
        if (text is null)
        {
            return null;
        }

        return QuantityParser.ParseDuration(text)
            ?? throw new FormatException($"invalid duration '{text}': expected a value such as 30d");
    }

    /// <summary>Parses a text field as a number without a sign. Returns null if it was not given.</summary>
    public long? GetNumber(string key)
    {
        string? text = Find(key);
        if (text is null)
        {
            return null;
        }

        if (!long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long number))
        {
            throw new FormatException($"invalid number '{text}'");
        }

        return number;
    }

    /// <summary>
    /// Formats the equivalent command, without "cairn", so that a shell passes on every value unchanged.
    /// </summary>
    public string FormatCommand()
    {
        string[] positional = GetPositionalValues();
        List<string> options = FormatOptions();

        List<string> words = [_action.Command];
        if (positional.Any(static value => value.StartsWith('-')))
        {
            // A value that starts with a dash would be parsed as an option, unless it follows "--".
            words.AddRange(options);
            words.Add("--");
            words.AddRange(positional.Select(Quote));
        }
        else
        {
            words.AddRange(positional.Select(Quote));
            words.AddRange(options);
        }

        return string.Join(' ', words);
    }

    private string[] GetPositionalValues()
    {
        if (_action.Positional is not null)
        {
            return _action.Positional(this);
        }

        return [.. _action.Fields.Where(static field => !IsOption(field)).SelectMany(field => _values[field.Key])];
    }

    private List<string> FormatOptions()
    {
        List<string> options = [];
        foreach (ActionField field in _action.Fields.Where(IsOption))
        {
            foreach (string value in _values[field.Key])
            {
                options.Add(FormatOption(field, value));
            }
        }

        options.AddRange(_action.FixedOptions);
        return options;
    }

    private static bool IsOption(ActionField field) => field.Syntax[0] == '-';

    private static string FormatOption(ActionField field, string value)
    {
        if (field.Kind == FieldKind.Flag)
        {
            return field.Syntax;
        }

        // A value that starts with a dash is attached to its option, so that it is not parsed as another option.
        char separator = value[0] == '-' ? '=' : ' ';
        return $"{field.Syntax}{separator}{Quote(value)}";
    }

    private static string GetText(JsonElement value)
    {
        try
        {
            return value.GetString()!;
        }
        catch (InvalidOperationException e)
        {
            // The string contains half of a surrogate pair.
            throw new FormatException(e.Message);
        }
    }

    /// <summary>Validates an argument, and returns its values. There are none if it was not given.</summary>
    private static string[] Read(ActionField field, JsonElement value)
    {
        string[]? texts = ToTexts(field.Kind, value);
        if (texts is null)
        {
            throw InvalidArgument(field, $"must be a {field.Kind.ToString().ToLowerInvariant()}");
        }

        if (texts.Length == 0 && field.IsRequired)
        {
            throw InvalidArgument(field, "is required");
        }

        if (!texts.All(text => IsValidText(text, field.MaxLength)))
        {
            throw InvalidArgument(field, $"must have 1 to {field.MaxLength} printable characters");
        }

        return texts;
    }

    /// <summary>
    /// Converts a JSON value to the values of a field. A missing value, an unset flag and an empty text all have none.
    /// </summary>
    /// <returns>Null if the JSON value has the wrong type for this kind of field.</returns>
    private static string[]? ToTexts(FieldKind kind, JsonElement value)
    {
        if (value.ValueKind == JsonValueKind.Undefined)
        {
            return [];
        }

        bool isBoolean = value.ValueKind is JsonValueKind.True or JsonValueKind.False;
        if (kind == FieldKind.Flag && isBoolean)
        {
            return value.GetBoolean() ? ["true"] : [];
        }

        if (kind == FieldKind.Text && value.ValueKind == JsonValueKind.String)
        {
            string text = GetText(value);
            return text.Length > 0 ? [text] : [];
        }

        if (kind == FieldKind.List && IsArrayOfStrings(value))
        {
            return [.. value.EnumerateArray().Select(GetText)];
        }

        return null;
    }

    private static bool IsArrayOfStrings(JsonElement value) =>
        value.ValueKind == JsonValueKind.Array
        && value.EnumerateArray().All(static item => item.ValueKind == JsonValueKind.String);

    private static AdminException InvalidArgument(ActionField field, string problem) =>
        new(ErrorCode.InvalidArgument, $"the argument '{field.Key}' {problem}");

    /// <summary>
    /// Invisible characters are refused, because they could make the command that is shown and logged read like another
    /// one.
    /// </summary>
    private static bool IsValidText(string text, int maxLength) =>
        text.Length > 0 && text.Length <= maxLength && !text.Any(IsInvisible);

    private static bool IsInvisible(char character) =>
        char.GetUnicodeCategory(character)
            is UnicodeCategory.Control
                or UnicodeCategory.Format
                or UnicodeCategory.LineSeparator
                or UnicodeCategory.ParagraphSeparator;
}
