using Cairn.Maps.Commands;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Applying;

/// <summary>
/// Keeps commands out of the log that took long to refuse, such as a CRUSH map of many megabytes or with slow rules. Every monitor would
/// work them out again, and again at each start. The log gets the answer in their place, so that a retry is answered the same.
/// </summary>
public static class CostlyRefusals
{
    /// <summary>Replaces such commands in an entry that the leader has tried out.</summary>
    /// <param name="entry">The entry, which is changed in place.</param>
    /// <param name="tried">The result of each of its changes in the trial run.</param>
    /// <returns>Whether any command was replaced.</returns>
    public static bool TakeOut(LogEntry entry, IReadOnlyList<ChangeResult> tried)
    {
        bool hasAny = false;
        for (int i = 0; i < tried.Count && entry.Rules >= Rules.Operations; i++)
        {
            if (entry.Changes[i].Command is { } command && tried[i].Status != CommandStatus.Ok
                && (tried[i].WasCostly || command.CrushSetMap is not null))
            {
                entry.Changes[i] = new Change { Refused = new RememberedCommand { Id = command.Id, Result = tried[i].ToWire() } };
                hasAny = true;
            }
        }

        return hasAny;
    }
}
