namespace Cairn.Maps.Stats;

/// <summary>
/// The remedies for monitors that have no quorum. There is no leader to derive them, so the client does, from the
/// monitors that answer it.
/// </summary>
public static class QuorumRemedies
{
    /// <summary>Returns the remedies, safest first.</summary>
    /// <param name="running">The names of the monitors that answer.</param>
    /// <param name="silent">The names of the others. They are unknown if no monitor answers.</param>
    public static Remedy[] For(IReadOnlyList<string> running, IReadOnlyList<string> silent)
    {
        if (running.Count == 0)
        {
            return [Start("NAME", "each monitor"), Reconnect(), Rebuild()];
        }

        IEnumerable<Remedy> starts = silent.Select(static name => Start(name, $"mon.{name}"));
        bool isMajorityRunning = running.Count > silent.Count;
        return isMajorityRunning ? [Reconnect(), .. starts] : [.. starts, Reconnect(), Promote(running)];
    }

    private static Remedy Start(string name, string daemon)
    {
        string unit = RemedyFormatter.Quote($"cairn-mon@{name}");
        RemedyStep start = Perform(
            HostAction.StartDaemon,
            "On its host, start it",
            $"systemctl reset-failed {unit}; systemctl restart {unit}"
        );
        return new Remedy { Title = $"Start {daemon}", Steps = { start } };
    }

    private static Remedy Reconnect()
    {
        RemedyStep repair = Perform(
            HostAction.RestoreHost,
            "Check the power, load, network and firewall of their hosts"
        );
        return new Remedy { Title = "Reconnect the monitors", Steps = { repair } };
    }

    /// <summary>Of several survivors, only one may have the latest changes, and a client cannot see which.</summary>
    private static Remedy Promote(IReadOnlyList<string> running)
    {
        bool hasChoice = running.Count > 1;
        string id = hasChoice ? "NAME" : RemedyFormatter.Quote(running[0]);
        string compare = hasChoice
            ? "On the host of each, see what might be lost, and choose the one with the newest epoch"
            : "On its host, see what might be lost";
        return Recover(
            hasChoice ? "Continue from one of the running monitors" : $"Continue from mon.{running[0]}",
            "the other monitors are permanently lost",
            Perform(HostAction.StopDaemon, "Stop all monitors that are still running"),
            Perform(HostAction.Manual, compare, $"cairn-mon promote --id {id}"),
            Perform(HostAction.Manual, "Follow \"Recover from the loss of the quorum\" in disasters.md")
        );
    }

    private static Remedy Rebuild() =>
        Recover(
            "Recreate a monitor",
            "all monitors are permanently lost",
            Perform(HostAction.Manual, "Follow \"Recover from the loss of all monitors\" in disasters.md")
        );

    /// <summary>A monitor recovery loses the changes to the cluster's state that only the lost monitors had.</summary>
    private static Remedy Recover(string title, string condition, params RemedyStep[] steps) =>
        new()
        {
            Title = title,
            Risk = RemedyRisk.LosesData,
            Condition = new RemedyCondition { Text = condition },
            Steps = { steps },
        };

    private static RemedyStep Perform(HostAction action, string description, string shellCommand = "") =>
        new()
        {
            Description = description,
            Task = new HostTask { Action = action, ShellCommand = shellCommand },
        };
}
