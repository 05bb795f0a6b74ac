using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Remedies;

/// <summary>Creates remedies, their steps, and the arguments of their commands.</summary>
internal static class RemedyFactory
{
    /// <summary>The number of subjects of one check for which all remedies are listed.</summary>
    private const int MaxDetailedSubjects = 3;

    public static RemedyArgument Confirmation => Flag("--yes-i-really-mean-it");

    /// <summary>
    /// Lists all remedies of the first few subjects, and the first remedy of each other one. The length is then
    /// bounded, but no subject's safest remedy is hidden behind the risky ones of another.
    /// </summary>
    public static IEnumerable<Remedy> ForEach<T>(IEnumerable<T> subjects, Func<T, IEnumerable<Remedy>> getRemedies)
    {
        IEnumerable<T> listed = subjects.Take(Health.HealthCheckCollector.MaxDetailLines);
        IEnumerable<Remedy> detailed = listed.Take(MaxDetailedSubjects).SelectMany(getRemedies);
        IEnumerable<Remedy> brief = listed.Skip(MaxDetailedSubjects).SelectMany(s => TakeFirst(getRemedies(s)));
        return detailed.Concat(brief);
    }

    /// <summary>Returns the first remedy, and the second if it starts a daemon that the first one needs.</summary>
    private static IEnumerable<Remedy> TakeFirst(IEnumerable<Remedy> remedies) =>
        remedies.Take(2).Where(static (r, index) => index == 0 || r.Condition?.Kind == ConditionKind.DaemonStopped);

    public static Remedy Safe(string title, params RemedyStep[] steps) => Risky(RemedyRisk.None, title, steps);

    public static Remedy Risky(RemedyRisk risk, string title, params RemedyStep[] steps) =>
        new()
        {
            Title = title,
            Risk = risk,
            Steps = { steps },
        };

    /// <summary>Sets a condition that only a person can judge, and returns the remedy.</summary>
    public static Remedy If(this Remedy remedy, string text) => remedy.If(ConditionKind.Judgment, text);

    /// <summary>Sets the condition of a remedy, and returns the remedy.</summary>
    public static Remedy If(this Remedy remedy, ConditionKind kind, string text, string subject = "")
    {
        remedy.Condition = new RemedyCondition
        {
            Kind = kind,
            Text = text,
            Subject = subject,
        };
        return remedy;
    }

    /// <param name="name">The words after "cairn" that select the command.</param>
    public static RemedyStep Run(string name, params RemedyArgument[] arguments) =>
        new()
        {
            Command = new RemedyCommand { Name = name, Arguments = { arguments } },
        };

    /// <summary>Says where or how a command must be run, and returns its step.</summary>
    public static RemedyStep Noting(this RemedyStep step, string description)
    {
        step.Description = description;
        return step;
    }

    public static RemedyStep Perform(
        HostAction action,
        string description,
        string shellCommand = "",
        string daemon = "",
        string host = ""
    ) =>
        new()
        {
            Description = description,
            Task = new HostTask
            {
                Action = action,
                ShellCommand = shellCommand,
                Daemon = daemon,
                Host = host,
            },
        };

    public static RemedyStep Manually(string description, string shellCommand = "") =>
        Perform(HostAction.Manual, description, shellCommand);

    public static RemedyStep Inspect(string description, string shellCommand = "") =>
        Perform(HostAction.Inspect, description, shellCommand);

    public static RemedyStep WaitFor(WaitEvent awaited, string description) =>
        new() { Description = description, Wait = awaited };

    public static RemedyArgument Flag(string option) => new() { Option = option };

    public static RemedyArgument Option(string option, string value) => new() { Option = option, Value = value };

    /// <summary>Creates an argument whose value the administrator chooses.</summary>
    public static RemedyArgument Placeholder(string name, string option = "") =>
        new()
        {
            Option = option,
            Value = name,
            IsPlaceholder = true,
        };
}
