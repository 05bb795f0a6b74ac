using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Records;

/// <summary>
/// Adds cluster log records for a Raft log entry. Their content comes only from the entry and the resulting epoch,
/// because result messages can differ between the monitors' releases.
/// </summary>
internal static class ClusterLogRecorder
{
    private const int MaxTextLength = 500;

    /// <summary>Logs a command that succeeded, if the entry identifies its sender.</summary>
    public static void RecordCommand(Draft draft, Change change, ChangeResult result)
    {
        if (
            change.Sender is not { } sender
            || result.Status != CommandStatus.Ok
            || (change.Command.Volume is not null && sender.CommandLine.Length == 0)
        )
        {
            return;
        }

        string created = change.Command.OsdCreate is not null ? $" (osd.{result.Osd})" : "";
        int maxLength = GetMaxLength(change.Command);
        Add(
            draft,
            new ClusterRecord
            {
                Command = new CommandRecord
                {
                    Entity = Truncate(sender.Entity),
                    Via = Truncate(sender.Via),
                    Address = Truncate(sender.Address),
                    CommandLine = Truncate(sender.CommandLine + created, maxLength),
                    Epoch = result.Epoch,
                    Action = (uint)change.Command.ActionCase,
                },
            }
        );
    }

    /// <summary>
    /// Logs what a volume's schedule has done. These records have their own topic, so that they never displace the
    /// commands of clients.
    /// </summary>
    /// <param name="path">The volume, as POOL/NAME.</param>
    public static void RecordScheduledSnapshot(
        Draft draft,
        string path,
        ulong created,
        IReadOnlyCollection<ulong> removed
    )
    {
        string expired = removed.Count > 0 ? $"; removed {path}@{string.Join(',', removed)}" : "";
        Add(
            draft,
            new ClusterRecord
            {
                Command = new CommandRecord
                {
                    Entity = "schedule",
                    CommandLine = Truncate($"volume snapshot create {path}@{created}{expired}"),
                    Epoch = draft.NextEpoch.Value,
                    Action = (uint)Command.ActionOneofCase.SnapshotCreate,
                },
            }
        );
    }

    /// <summary>Logs the last step of an operation, which may destroy OSDs long after its command.</summary>
    public static void RecordCompletion(Draft draft, OperationRecord operation, IEnumerable<OsdId> osds)
    {
        string effect = operation.Kind switch
        {
            OperationKind.Drain => "drained",
            OperationKind.Replace => "destroyed",
            _ => "removed",
        };
        Add(
            draft,
            new ClusterRecord
            {
                Command = new CommandRecord
                {
                    Entity = Truncate(operation.Owner),
                    CommandLine = Truncate(
                        $"operation {operation.Id} completed: {effect} {string.Join(' ', osds)} {operation.Host}".TrimEnd()
                    ),
                    Epoch = draft.NextEpoch.Value,
                    Action = (uint)Command.ActionOneofCase.OperationStart,
                },
            }
        );
    }

    /// <summary>
    /// Logs each OSD that went up, down, in or out. It compares the two maps, so that no change is missed.
    /// </summary>
    public static void RecordOsdChanges(Draft draft, OsdMap before, OsdMap after)
    {
        for (int i = 0; before.Osds != after.Osds && i < Math.Max(before.Osds.Length, after.Osds.Length); i++)
        {
            OsdId osd = new(i);
            (OsdState? old, OsdState? now) = (before.GetOsd(osd), after.GetOsd(osd));
            string GetReason() =>
                draft.GetChangeReason(osd)
                ?? (
                    now is null ? "removed"
                    : now.Destroyed ? "destroyed"
                    : "by an administrator"
                );
            if (old is { Up: true } != now is { Up: true })
            {
                RecordOsdChange(draft, osd, now is { Up: true } ? OsdChange.Up : OsdChange.Down, GetReason());
            }

            if (old is { In: true } != now is { In: true })
            {
                RecordOsdChange(draft, osd, now is { In: true } ? OsdChange.In : OsdChange.Out, GetReason());
            }
        }
    }

    public static void RecordOsdChange(Draft draft, OsdId osd, OsdChange change, string reason)
    {
        string host = FindHost(draft.Map, osd) ?? FindHost(draft.PreviousMap, osd) ?? "";
        Add(
            draft,
            new ClusterRecord
            {
                Osd = new OsdChangeRecord
                {
                    Osd = osd.Value,
                    Change = change,
                    Host = Truncate(host),
                    Reason = Truncate(reason),
                    Epoch = draft.NextEpoch.Value,
                },
            }
        );
    }

    public static ChangeResult RecordHealth(Draft draft, HealthUpdate update)
    {
        foreach (HealthRecord change in update.Changes)
        {
            HealthRecord health = change.Clone();
            health.Summary = Truncate(health.Summary);
            Add(draft, new ClusterRecord { Health = health });
        }

        return ChangeResult.Ok();
    }

    private static string? FindHost(OsdMap map, OsdId osd) =>
        map
            .Crush.Tree.GetLocation(osd.Value)
            .OrderBy(static l => l.Type != "host")
            .Select(static l => l.Name)
            .FirstOrDefault();

    private static void Add(Draft draft, ClusterRecord record)
    {
        record.UnixMs = draft.StampUnixMs;
        record.ClockMs = draft.ClockMs;
        draft.Log = draft.Log.Append(record);
    }

    /// <summary>
    /// Returns the maximum length of a command line. Every valid grant fits, so that no part of it can be hidden.
    /// </summary>
    internal static int GetMaxLength(Command command) =>
        MaxTextLength
        + (
            command is not { AuthAdd: null, AuthCaps: null, HostGrant: null }
                ? 2 * Commands.AuthHandler.MaxCapsLength
                : 0
        );

    /// <summary>Truncates a string to the maximum length of a record field.</summary>
    // Never split a surrogate pair, because half of one has no UTF-8 encoding.
    internal static string Truncate(string text, int maxLength = MaxTextLength) =>
        text.Length <= maxLength
            ? text
            : text[..(char.IsHighSurrogate(text[maxLength - 1]) ? maxLength - 1 : maxLength)];
}
