using Cairn.Maps.Commands;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Applying;

/// <summary>
/// Keeps commands that were expensive to refuse out of the Raft log, such as a CRUSH map of many megabytes or one with
/// slow rules. Otherwise every monitor would evaluate them again, and again on each restart. The log records the result
/// instead, so that a retry gets the same reply.
/// </summary>
public static class ExpensiveCommandFilter
{
    /// <summary>
    /// Replaces each refused command that is expensive to evaluate with its result, so that no monitor evaluates it
    /// again. The leader has already applied the entry in a trial run.
    /// </summary>
    /// <param name="entry">The entry, which is modified in place.</param>
    /// <param name="trialResults">The result of each of its changes in the trial run.</param>
    /// <returns>Whether any command was replaced.</returns>
    public static bool ReplaceRefusedCommands(LogEntry entry, IReadOnlyList<ChangeResult> trialResults)
    {
        bool hasReplaced = false;
        for (int i = 0; i < trialResults.Count; i++)
        {
            Command? command = entry.Changes[i].Command;
            ChangeResult result = trialResults[i];
            if (command is null || result.Status == CommandStatus.Ok)
            {
                continue;
            }

            if (result.WasExpensive || command.CrushSetMap is not null)
            {
                RememberedCommand refused = new()
                {
                    Id = command.Id,
                    Result = result.ToWire(),
                    Session = command.Session,
                };
                Sender owner = new() { Entity = entry.Changes[i].Sender?.Entity ?? "" };
                entry.Changes[i] = new Change { Refused = refused, Sender = owner };
                hasReplaced = true;
            }
        }

        return hasReplaced;
    }
}
