using System.Text.Json;
using System.Text.Json.Serialization;
using Cairn.Maps.Stats;

namespace Cairn.Admin.Status;

/// <summary>One way to resolve a failed health check, an error or a waiting operation.</summary>
public sealed class HealthRemedy
{
    private HealthRemedy(Remedy source) => Source = source;

    /// <summary>The remedy as the monitors sent it.</summary>
    [JsonIgnore]
    public Remedy Source { get; }

    /// <summary>A short imperative, such as "Replace osd.3".</summary>
    public string Title => Source.Title;

    /// <summary>"none", "interrupts_io", "reduces_redundancy" or "loses_data".</summary>
    public string Risk => GetName(Source.Risk);

    /// <summary>What a person must know to be true, as a clause that follows "if", or null.</summary>
    public string? Condition => Source.Condition?.Text;

    /// <summary>The steps, to be taken in order.</summary>
    public IReadOnlyList<HealthRemedyStep> Steps => [.. Source.Steps.Select(ToStep)];

    /// <summary>The title, the condition and the risk in one line, for people.</summary>
    public string Heading => RemedyFormatter.FormatHeading(Source);

    /// <summary>The steps as lines, for people.</summary>
    public IReadOnlyList<string> Instructions => [.. RemedyFormatter.FormatSteps(Source)];

    /// <summary>Converts remedies as the monitors sent them.</summary>
    public static IReadOnlyList<HealthRemedy> From(IEnumerable<Remedy> remedies) =>
        [.. remedies.Select(static remedy => new HealthRemedy(remedy))];

    /// <summary>Returns the remedies of an error.</summary>
    public static IReadOnlyList<HealthRemedy> Of(AdminException error) => From(error.Remedies);

    /// <summary>Renders remedies as a numbered list, for people.</summary>
    public static IReadOnlyList<string> Format(IEnumerable<HealthRemedy> remedies) =>
        RemedyListFormatter.Format(remedies.Select(static remedy => remedy.Source));

    private static HealthRemedyStep ToStep(RemedyStep step)
    {
        string action = step.KindCase switch
        {
            RemedyStep.KindOneofCase.Command => step.Command.Name,
            RemedyStep.KindOneofCase.Task => GetName(step.Task.Action),
            _ => GetName(step.Wait),
        };
        return new HealthRemedyStep(
            GetName(step.KindCase),
            action,
            step.Description,
            RemedyFormatter.FormatCommandLine(step),
            step.Task?.Daemon ?? "",
            step.Task?.Host ?? ""
        );
    }

    private static string GetName<T>(T value)
        where T : struct, Enum => JsonNamingPolicy.SnakeCaseLower.ConvertName(value.ToString());
}

/// <summary>A step of a remedy. Texts that do not apply to it are empty.</summary>
/// <param name="Kind">"command" for a `cairn` command, "task" for a physical or local action, or "wait".</param>
/// <param name="Action">The command, the task or the event, such as "osd out", "start_daemon" or "recovery".</param>
/// <param name="CommandLine">What to type into a shell. Words in capitals stand for values that you choose.</param>
public sealed record HealthRemedyStep(
    string Kind,
    string Action,
    string Description,
    string CommandLine,
    string Daemon,
    string Host
);
