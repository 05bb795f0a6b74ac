namespace Cairn.Monitor.State.Applying;

/// <summary>The outcome of applying a log entry.</summary>
/// <param name="Results">One result for each change, in order.</param>
public sealed record AppliedEntry(
    MonitorState State,
    IReadOnlyList<ChangeResult> Results,
    IReadOnlyList<StateEvent> Events
)
{
    /// <summary>What each change has modified, in order. It is empty if the cluster had no map before the entry.</summary>
    public IReadOnlyList<ChangeEffect> Effects { get; init; } = [];
}
