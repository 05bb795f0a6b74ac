using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Records;

/// <summary>
/// Makes records of what a log entry did. All that is in them comes from the entry, and the epoch that came of it: what programs say of it
/// may differ between monitors.
/// </summary>
internal static class RecordKeeper
{
    private const int TextCharsMax = 500;

    /// <summary>Logs a command that succeeded, if the entry says who sent it.</summary>
    public static void NoteCommand(Draft draft, Change change, ChangeResult result)
    {
        if (draft.Rules < Rules.ClusterLog || change.Sender is not { } sender || result.Status != CommandStatus.Ok)
        {
            return;
        }

        Add(draft, new ClusterRecord
        {
            Command = new CommandRecord
            {
                Who = Cut(sender.Who),
                Address = Cut(sender.Address),
                Words = Cut(sender.Words),
                Epoch = result.Epoch,
                Action = (uint)change.Command.ActionCase,
            },
        });
    }

    public static ChangeResult NoteHealth(Draft draft, HealthNoted noted)
    {
        if (draft.Rules < Rules.ClusterLog)
        {
            return ChangeResult.Refused(ErrorCode.UpgradeRequired, "a monitor runs an older program, which keeps no log of the cluster");
        }

        foreach (HealthRecord change in noted.Changes)
        {
            HealthRecord health = change.Clone();
            health.Summary = Cut(health.Summary);
            Add(draft, new ClusterRecord { Health = health });
        }

        return ChangeResult.Ok();
    }

    private static void Add(Draft draft, ClusterRecord record)
    {
        record.UnixMs = draft.StampUnixMs;
        record.ClockMs = draft.ClockMs;
        draft.Log = draft.Log.With(record);
    }

    /// <summary>Cuts a text to the length that a record holds.</summary>
    // It never splits a surrogate pair, since half of one has no UTF-8 form.
    internal static string Cut(string text) =>
        text.Length <= TextCharsMax ? text : text[..(char.IsHighSurrogate(text[TextCharsMax - 1]) ? TextCharsMax - 1 : TextCharsMax)];
}
