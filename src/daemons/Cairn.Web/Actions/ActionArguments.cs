using System.Globalization;
using System.Text.Json;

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
    private readonly Dictionary<string, string[]> _values;

    /// <exception cref="AdminException">An argument is unknown, is missing, or has the wrong type.</exception>
    public ActionArguments(ConsoleAction action, IReadOnlyDictionary<string, JsonElement> given)
    {
        _action = action;
        _values = given.Keys.Except(action.Fields.Select(static field => field.Key)).FirstOrDefault() is { } unknown
            ? throw new AdminException(ErrorCode.InvalidArgument, $"unknown argument '{unknown}'")
            : action.Fields.ToDictionary(
                static field => field.Key,
                field => Read(field, given.GetValueOrDefault(field.Key))
            );
    }

    /// <summary>The value of a text field, which is empty if an optional one was not given.</summary>
    public string this[string key] => Find(key) ?? "";

    public string? Find(string key) => _values[key].FirstOrDefault();

    public string[] GetList(string key) => _values[key];

    public bool IsSet(string key) => _values[key].Length > 0;

    public long? GetBytes(string key) =>
        Find(key) is not { } text
            ? null
            : QuantityParser.ParseBytes(text)
                ?? throw new FormatException($"invalid size '{text}': expected a value such as 100GiB");

    public long? GetNumber(string key) =>
        Find(key) is not { } text ? null
        : long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long number) ? number
        : throw new FormatException($"invalid number '{text}'");

    /// <summary>
    /// Formats the equivalent command, without "cairn", so that a shell passes on every value unchanged.
    /// </summary>
    public string FormatCommand()
    {
        string[] positional = _action.Positional?.Invoke(this)
            ??
            [
                .. _action.Fields.Where(static field => field.Syntax[0] != '-').SelectMany(field => _values[field.Key]),
            ];
        string[] options =
        [
            .. from field in _action.Fields
            where field.Syntax[0] == '-'
            from value in _values[field.Key]
            select field.Kind == FieldKind.Flag
                ? field.Syntax
                : $"{field.Syntax}{(value[0] == '-' ? '=' : ' ')}{Quote(value)}",
            .. _action.FixedOptions,
        ];
        return string.Join(
            ' ',
            positional.Any(static value => value.StartsWith('-'))
                ? [_action.Command, .. options, "--", .. positional.Select(Quote)]
                : (string[])[_action.Command, .. positional.Select(Quote), .. options]
        );
    }

    private static string Quote(string value) =>
        value.Length > 0 && value.All(static c => char.IsAsciiLetterOrDigit(c) || "+,-./:=@_".Contains(c))
            ? value
            : $"'{value.Replace("'", @"'\''")}'";

    private static string GetText(JsonElement value)
    {
        try
        {
            return value.GetString()!;
        }
        catch (InvalidOperationException e)
        {
            throw new FormatException(e.Message); // Half of a surrogate pair.
        }
    }

    private static string[] Read(ActionField field, JsonElement value)
    {
        string[]? texts = (field.Kind, value.ValueKind) switch
        {
            (_, JsonValueKind.Undefined) or (FieldKind.Flag, JsonValueKind.False) => [],
            (FieldKind.Flag, JsonValueKind.True) => ["true"],
            (FieldKind.Text, JsonValueKind.String) => GetText(value) is { Length: > 0 } text ? [text] : [],
            (FieldKind.List, JsonValueKind.Array)
                when value.EnumerateArray().All(static v => v.ValueKind == JsonValueKind.String) =>
            [
                .. value.EnumerateArray().Select(GetText),
            ],
            _ => null,
        };

        // Invisible characters could make the command that is shown and logged read like another one.
        string? problem =
            texts is null ? $"must be a {field.Kind.ToString().ToLowerInvariant()}"
            : texts.Length == 0 && field.IsRequired ? "is required"
            : texts.Any(static t => t.Length is 0 or > 1024 || t.Any(IsInvisible))
                ? "must have 1 to 1024 printable characters"
            : null;
        return problem is null
            ? texts!
            : throw new AdminException(ErrorCode.InvalidArgument, $"the argument '{field.Key}' {problem}");
    }

    private static bool IsInvisible(char c) =>
        char.GetUnicodeCategory(c)
            is UnicodeCategory.Control
                or UnicodeCategory.Format
                or UnicodeCategory.LineSeparator
                or UnicodeCategory.ParagraphSeparator;
}
