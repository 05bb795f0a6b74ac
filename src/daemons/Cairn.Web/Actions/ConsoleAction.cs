using System.Text.Json.Serialization;

namespace Cairn.Web.Actions;

/// <summary>
/// A change that the console offers. It is declared in the syntax of its command, from which the form, the API's
/// description and the equivalent command line are all derived.
/// </summary>
/// <param name="Command">The words after "cairn", such as "osd replace".</param>
/// <param name="Plan">
/// Looks at the cluster without changing it. It runs for the preview, and again before the action.
/// </param>
internal sealed record ConsoleAction(
    [property: JsonIgnore] string Command,
    string Title,
    IReadOnlyList<ActionField> Fields,
    [property: JsonIgnore] Func<PlanContext, Task<ActionPlan>> Plan
)
{
    public string Id => Command.Replace(' ', '-');

    /// <summary>Whether it can keep running in the console after its request has been answered.</summary>
    [JsonIgnore]
    public bool IsLong { get; init; }

    /// <summary>Whether it creates credentials or changes rights, which the console must be allowed separately.</summary>
    [JsonIgnore]
    public bool ManagesAccess { get; init; }

    /// <summary>Options that the command line always has.</summary>
    [JsonIgnore]
    public string[] FixedOptions { get; init; } = [];

    /// <summary>Returns the command's positional arguments, if they are not simply the values of the fields.</summary>
    [JsonIgnore]
    public Func<ActionArguments, string[]>? Positional { get; init; }

    /// <summary>Whether it is sent to the OSDs, so that the monitors would not otherwise log it.</summary>
    [JsonIgnore]
    public bool NeedsAudit => Command.Split(' ')[0] is "s3" or "backup" or "scrub";
}

[JsonConverter(typeof(JsonStringEnumConverter<FieldKind>))]
internal enum FieldKind
{
    [JsonStringEnumMemberName("text")]
    Text,

    [JsonStringEnumMemberName("list")]
    List,

    [JsonStringEnumMemberName("flag")]
    Flag,
}

/// <param name="Syntax">The name of an argument, such as "pool", or of an option, such as "--size".</param>
/// <param name="Examples">Values to suggest.</param>
internal sealed record ActionField(
    [property: JsonIgnore] string Syntax,
    string Label,
    FieldKind Kind,
    bool IsRequired,
    IReadOnlyList<string> Examples
)
{
    public string Key => Syntax.TrimStart('-');

    /// <summary>The limit on each value, in characters.</summary>
    [JsonIgnore]
    public int MaxLength { get; init; } = 1024;

    /// <summary>Creates a field with one value. A positional argument is required, and an option is not.</summary>
    public static ActionField Text(string syntax, string label, params IReadOnlyList<string> examples) =>
        new(syntax, label, FieldKind.Text, IsRequired: syntax[0] != '-', examples);

    /// <summary>Creates a field with many values. A positional argument is required, and an option is not.</summary>
    public static ActionField List(string syntax, string label, params IReadOnlyList<string> examples) =>
        new(syntax, label, FieldKind.List, IsRequired: syntax[0] != '-', examples);

    public static ActionField Flag(string syntax, string label) =>
        new(syntax, label, FieldKind.Flag, IsRequired: false, Examples: []);

    public ActionField Optional() => this with { IsRequired = false };

    public ActionField Required() => this with { IsRequired = true };
}

internal static class ActionCatalog
{
    public static IReadOnlyList<ConsoleAction> All { get; } =
    [
        .. OsdActions.All,
        .. ClusterActions.All,
        .. VolumeActions.All,
        .. BucketActions.All,
        .. BackupActions.All,
        .. S3Actions.All,
        .. S3IdentityActions.All,
        .. OperationActions.All,
    ];
}
