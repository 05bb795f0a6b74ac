using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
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
        Sender? sender = change.Sender;
        if (sender is null || result.Status != CommandStatus.Ok)
        {
            return;
        }

        // CommandFormatter returns an empty command line for a command that is too frequent to be logged.
        Command command = change.Command;
        bool mayBeFrequent = command.Volume is not null || command.Operation is not null;
        if (mayBeFrequent && sender.CommandLine.Length == 0)
        {
            return;
        }

        string created = command.OsdCreate is not null ? $" (osd.{result.Osd})" : "";
        CommandRecord record = new()
        {
            Entity = Truncate(sender.Entity),
            Via = Truncate(sender.Via),
            Address = Truncate(sender.Address),
            CommandLine = Truncate(sender.CommandLine + created, GetMaxLength(command)),
            Epoch = result.Epoch,
            Action = (uint)command.ActionCase,
        };
        Add(draft, new ClusterRecord { Command = record });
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
        CommandRecord record = new()
        {
            Entity = "schedule",
            CommandLine = Truncate($"volume snapshot create {path}@{created}{expired}"),
            Epoch = draft.NextEpoch.Value,
            Action = (uint)Command.ActionOneofCase.SnapshotCreate,
        };
        Add(draft, new ClusterRecord { Command = record });
    }

    /// <summary>Logs that a service was removed because it had stopped reporting.</summary>
    public static void RecordServiceExpiry(Draft draft, ServiceInstance instance)
    {
        CommandRecord record = new()
        {
            Entity = "timeout",
            CommandLine = Truncate($"service rm {instance.Id} (it has stopped reporting from {instance.Host})"),
            Epoch = draft.PreviousMap.Epoch.Value,
            Action = (uint)Command.ActionOneofCase.ServiceRemove,
        };
        Add(draft, new ClusterRecord { Command = record });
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
        string text = $"operation {operation.Id} completed: {effect} {string.Join(' ', osds)} {operation.Host}";

        CommandRecord record = new()
        {
            Entity = Truncate(operation.Owner),
            CommandLine = Truncate(text.TrimEnd()),
            Epoch = draft.NextEpoch.Value,
            Action = (uint)Command.ActionOneofCase.OperationStart,
        };
        Add(draft, new ClusterRecord { Command = record });
    }

    /// <summary>
    /// Logs each OSD that went up, down, in or out. It compares the two maps, so that no change is missed.
    /// </summary>
    public static void RecordOsdChanges(Draft draft, OsdMap before, OsdMap after)
    {
        // This compares the arrays by reference, which skips the loop if the entry has set no OSD.
        if (before.Osds == after.Osds)
        {
            return;
        }

        int osdCount = Math.Max(before.Osds.Length, after.Osds.Length);
        for (int i = 0; i < osdCount; i++)
        {
            OsdId osd = new(i);
            RecordChangesOfOsd(draft, osd, before.GetOsd(osd), after.GetOsd(osd));
        }
    }

    public static void RecordOsdChange(Draft draft, OsdId osd, OsdChange change, string reason)
    {
        string host = FindHost(draft.Map, osd) ?? FindHost(draft.PreviousMap, osd) ?? "";
        OsdChangeRecord record = new()
        {
            Osd = osd.Value,
            Change = change,
            Host = Truncate(host),
            Reason = Truncate(reason),
            Epoch = draft.NextEpoch.Value,
        };
        Add(draft, new ClusterRecord { Osd = record });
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

    private static void RecordChangesOfOsd(Draft draft, OsdId osd, OsdState? before, OsdState? after)
    {
        bool wasUp = before is { Up: true };
        bool isUp = after is { Up: true };
        if (wasUp != isUp)
        {
            RecordOsdChange(draft, osd, isUp ? OsdChange.Up : OsdChange.Down, GetReason(draft, osd, after));
        }

        bool wasIn = before is { In: true };
        bool isIn = after is { In: true };
        if (wasIn != isIn)
        {
            RecordOsdChange(draft, osd, isIn ? OsdChange.In : OsdChange.Out, GetReason(draft, osd, after));
        }
    }

    /// <summary>
    /// Returns the reason that a handler has set for an OSD's change, or infers one from its new state.
    /// </summary>
    private static string GetReason(Draft draft, OsdId osd, OsdState? after)
    {
        string? reason = draft.GetChangeReason(osd);
        if (reason is not null)
        {
            return reason;
        }

        if (after is null)
        {
            return "removed";
        }

        return after.Destroyed ? "destroyed" : "by an administrator";
    }

    /// <summary>
    /// Returns the name of the OSD's host, or of its parent bucket if it has no host. Returns null if it has no
    /// location.
    /// </summary>
    private static string? FindHost(OsdMap map, OsdId osd)
    {
        var location = map.Crush.Tree.GetLocation(osd.Value);
        foreach (Crush.CrushLocation level in location)
        {
            if (level.Type == "host")
            {
                return level.Name;
            }
        }

        return location.IsEmpty ? null : location[0].Name;
    }

    private static void Add(Draft draft, ClusterRecord record)
    {
        record.UnixMs = draft.StampUnixMs;
        record.ClockMs = draft.ClockMs;
        draft.Log = draft.Log.Append(record);
    }

    /// <summary>
    /// Returns the maximum length of a command line. Every valid grant fits, so that no part of it can be hidden.
    /// </summary>
    internal static int GetMaxLength(Command command)
    {
        bool isGrant = command.AuthAdd is not null || command.AuthCaps is not null || command.HostGrant is not null;

        // A grant has both mon and osd capabilities.
        return isGrant ? MaxTextLength + (2 * Commands.AuthHandler.MaxCapsLength) : MaxTextLength;
    }

    /// <summary>Truncates a string to the maximum length of a record field.</summary>
    internal static string Truncate(string text, int maxLength = MaxTextLength)
    {
        if (text.Length <= maxLength)
        {
            return text;
        }

        // A surrogate pair is never split, because half of one has no UTF-8 encoding.
        bool wouldSplitPair = char.IsHighSurrogate(text[maxLength - 1]);
        int length = wouldSplitPair ? maxLength - 1 : maxLength;
        return text[..length];
    }
}
