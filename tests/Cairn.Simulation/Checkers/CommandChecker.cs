using Cairn.Maps.Commands;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Cluster;
using Google.Protobuf;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that the monitors execute no command of a client twice. It remembers the result of every command ID for the
/// whole run, regardless of sessions, evictions and monitor recoveries.
/// </summary>
public sealed class CommandChecker : IChecker
{
    private const string Property = "a command is executed at most once";

    private readonly Dictionary<ByteString, ChangeResult> _results = [];
    private readonly List<Violation> _violations = [];

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;

    internal void OnApplied(MonitorState before, IReadOnlyList<Change> changes, AppliedEntry applied)
    {
        ulong newCommands = 0;
        foreach ((Change change, ChangeResult result) in changes.Zip(applied.Results))
        {
            Command? command = change.Command;
            if (
                command?.Session is null
                || result.Status is CommandStatus.StampRequired or CommandStatus.OutcomeUnknown
            )
            {
                continue;
            }

            if (_results.TryAdd(command.Id, result))
            {
                newCommands++;
                continue;
            }

            ChangeResult first = _results[command.Id];
            if (first.Status != result.Status || first.Epoch != result.Epoch)
            {
                Report($"{command} had the result {first}, and then {result}");
            }
        }

        // A second execution may have the same result as the first, but it still advances the stamp.
        ulong executed = applied.State.Sessions.Stamp.Count - before.Sessions.Stamp.Count;
        if (executed != newCommands)
        {
            Report($"an entry in e{applied.State.Epoch.Value} with {newCommands} new commands executed {executed}");
        }
    }

    private void Report(string text) => _violations.Add(new Violation(Property, text));
}
