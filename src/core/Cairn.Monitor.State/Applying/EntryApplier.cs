using Cairn.Common;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Crashes;
using Cairn.Monitor.State.Daemons;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Membership;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Quotas;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Monitor.State.Applying;

/// <summary>Applies one log entry to the state. Each change edits the draft, and the draft becomes at most one new epoch.</summary>
internal static class EntryApplier
{
    public static AppliedEntry Apply(MonitorState state, LogEntry entry)
    {
        NewerProgramException.ThrowIfNewer(entry.Rules, Rules.Newest);
        uint rules = Rules.InForce(state.Rules, entry.Rules);
        bool areApart = rules >= Rules.OneHistory;
        long clock = Math.Max(state.ClockMs, areApart ? entry.ClockMs : entry.StampUnixMs);
        state = state with
        {
            ClockMs = clock, StampUnixMs = areApart ? entry.StampUnixMs : clock, Rules = Math.Max(state.Rules, rules),
        };
        return state.Map is null ? ApplyBeforeGenesis(state, entry, rules) : ApplyChanges(state, state.Map, entry, rules);
    }

    private static AppliedEntry ApplyBeforeGenesis(MonitorState state, LogEntry entry, uint rules)
    {
        var results = entry.Changes.Select(_ => ChangeResult.Refused(ErrorCode.Unavailable, "the cluster has no map yet")).ToArray();
        // Commands may arrive before the first leader has created the cluster.
        int genesis = Enumerable.Range(0, entry.Changes.Count).FirstOrDefault(i => entry.Changes[i].Genesis is not null, -1);
        if (genesis < 0)
        {
            return new AppliedEntry(state, results, []);
        }

        OsdMap map = new()
        {
            Fsid = WireGuid.Read(entry.Changes[genesis].Genesis.Fsid),
            Epoch = new Epoch(1),
            ModifiedUnixMs = state.StampUnixMs,
            Crush = CrushMap.CreateDefault(),
            Monitors = rules >= Rules.OneHistory ? MonitorMap.FromWire(entry.Changes[genesis].Genesis.Monitors) : MonitorMap.None,
        };
        results[genesis] = ChangeResult.Ok("the cluster is made") with { Epoch = 1 };
        StateEvent made = new(StateEventKind.Map, Maps.Stats.HealthSeverity.HealthOk, $"cluster {map.Fsid} made", map.Epoch, OsdId.Nobody)
        {
            UnixMs = state.StampUnixMs,
        };
        return new AppliedEntry(state with { Map = map, History = MapHistory.StartingAt(map) }, results, [made]);
    }

    private static AppliedEntry ApplyChanges(MonitorState state, OsdMap map, LogEntry entry, uint rules)
    {
        Draft draft = new(state, map, entry.Limits ?? new Limits(), rules);
        CommandMemory memory = state.Commands;
        List<(Guid Id, int Index)> fresh = [];
        ChangeResult[] results = new ChangeResult[entry.Changes.Count];
        for (int i = 0; i < results.Length; i++)
        {
            results[i] = ApplyOne(draft, entry.Changes[i], memory, fresh, results, i);
        }

        ExpireWhatEnded(draft);
        OsdMap next = draft.Map;
        MapHistory history = state.History;
        PgTempAudit temps = state.Temps;
        if (!ReferenceEquals(next, map) && !next.Equals(map))
        {
            next = MapTidier.Tidy(map, next, rules, ref temps) with { Epoch = draft.Next, ModifiedUnixMs = draft.StampUnixMs };
            next = rules >= Rules.OneHistory ? next.Succeeding(map) : next;
            history = history.Advance(map, next);
            EventWriter.Write(draft, map, next);
        }
        else
        {
            next = map;
        }

        for (int i = 0; i < results.Length; i++)
        {
            results[i] = results[i].Epoch == 0 ? results[i] with { Epoch = next.Epoch.Value } : results[i];
        }

        foreach ((Guid id, int index) in fresh)
        {
            memory = memory.Remember(id, results[index].ToWire());
            RecordKeeper.NoteCommand(draft, entry.Changes[index], results[index]);
        }

        MonitorState after = state with
        {
            Map = next,
            History = draft.TrimBefore > Epoch.None ? history.TrimTo(draft.TrimBefore) : history.Bounded(),
            Digests = ReferenceEquals(next, map) || next.Parent == 0 ? state.Digests : state.Digests.With(map).With(next),
            Temps = temps,
            Osds = draft.Osds,
            Commands = memory,
            Config = draft.Config,
            Mutes = draft.Mutes,
            Log = BoundedLog(draft),
            Crashes = draft.Crashes,
        };
        return new AppliedEntry(after, results, draft.Events);
    }

    private static ChangeResult ApplyOne(
        Draft draft, Change change, CommandMemory memory, List<(Guid Id, int Index)> fresh, ChangeResult[] results,
        int index) => change.KindCase switch
    {
        Change.KindOneofCase.Command => ApplyCommand(draft, change.Command, memory, fresh, results, index),
        Change.KindOneofCase.Refused => AnswerOnce(change.Refused.Id, memory, fresh, results, index)
            ?? ChangeResult.FromWire(change.Refused.Result),
        Change.KindOneofCase.OsdBooted => BootHandler.Apply(draft, change.OsdBooted),
        Change.KindOneofCase.OsdMarkDown => DownHandler.Apply(draft, change.OsdMarkDown),
        Change.KindOneofCase.OsdMarkOut => OutHandler.Apply(draft, change.OsdMarkOut),
        Change.KindOneofCase.OsdAlive => AliveHandler.Apply(draft, change.OsdAlive),
        Change.KindOneofCase.PgTemp => PgTempHandler.Apply(draft, change.PgTemp),
        Change.KindOneofCase.PoolFull => PoolFullHandler.Apply(draft, change.PoolFull),
        Change.KindOneofCase.OsdProgram => ProgramHandler.Apply(draft, change.OsdProgram),
        Change.KindOneofCase.MonitorsFound => MemberHandler.Found(draft, change.MonitorsFound),
        Change.KindOneofCase.MonitorReady => MemberHandler.Ready(draft, change.MonitorReady),
        Change.KindOneofCase.NamespacesRemoved => TrashCommands.Forget(draft, change.NamespacesRemoved),
        Change.KindOneofCase.SnapshotsTrimmed => SnapshotCommands.Trimmed(draft, change.SnapshotsTrimmed),
        Change.KindOneofCase.SnapshotsDue => ScheduleCommands.KeepUp(draft),
        Change.KindOneofCase.HealthNoted => RecordKeeper.NoteHealth(draft, change.HealthNoted),
        Change.KindOneofCase.Crash => CrashHandler.Note(draft, change.Crash),
        Change.KindOneofCase.TrimMaps => Trim(draft, change.TrimMaps),
        Change.KindOneofCase.Genesis => ChangeResult.Exists("the cluster has been made before"),
        Change.KindOneofCase.Expire => ChangeResult.Ok(),
        _ => ChangeResult.Invalid(ErrorCode.UpgradeRequired, "the change is of a kind that this version does not know"),
    };

    /// <returns>
    /// The earlier answer if the command is a repeat, or an error if it has no id. Null if it is new; its answer will then be remembered.
    /// </returns>
    private static ChangeResult? AnswerOnce(
        ByteString commandId, CommandMemory memory, List<(Guid Id, int Index)> fresh, ChangeResult[] results, int index)
    {
        if (commandId.Length != 16)
        {
            return ChangeResult.Invalid("the command has no id: 16 bytes are required");
        }

        Guid id = WireGuid.Read(commandId);
        if (memory.Find(id) is { } before)
        {
            return ChangeResult.FromWire(before);
        }

        foreach ((Guid seen, int at) in fresh)
        {
            if (seen == id)
            {
                return results[at];
            }
        }

        fresh.Add((id, index));
        return null;
    }

    private static ChangeResult ApplyCommand(
        Draft draft, Command command, CommandMemory memory, List<(Guid Id, int Index)> fresh, ChangeResult[] results, int index)
    {
        if (AnswerOnce(command.Id, memory, fresh, results, index) is { } answer)
        {
            return answer;
        }

        OsdMap map = draft.Map;
        try
        {
            return CommandDispatcher.Apply(draft, command);
        }
        catch (CrushException refused)
        {
            // The CRUSH map does not allow this edit. Handlers store their result last, so nothing has changed yet.
            Invariant.Require(ReferenceEquals(map, draft.Map), "a refused command changed the map");
            return ChangeResult.Refused(refused.Code, refused.Message);
        }
    }

    private static ChangeResult Trim(Draft draft, TrimMaps trim)
    {
        draft.TrimBefore = new Epoch(trim.OldestEpoch);
        return ChangeResult.Ok();
    }

    private static ClusterLog BoundedLog(Draft draft) =>
        ReferenceEquals(draft.Log, draft.Before.Log) || draft.Limits.LogBytesMax == 0
            ? draft.Log
            : draft.Log.Within((long)draft.Limits.LogBytesMax, (long)draft.Limits.LogAgeMaxMs, draft.ClockMs);

    private static void ExpireWhatEnded(Draft draft)
    {
        foreach ((string who, long until) in draft.Map.Blocklist)
        {
            if (until <= draft.ClockMs)
            {
                draft.Map = draft.Map with { Blocklist = draft.Map.Blocklist.Remove(who) };
            }
        }

        foreach ((string code, HealthMute mute) in draft.Mutes)
        {
            if (mute.UntilUnixMs > 0 && mute.UntilUnixMs <= draft.ClockMs)
            {
                draft.Mutes = draft.Mutes.Remove(code);
            }
        }

        TrashCommands.Expire(draft);
        Invitations.Expire(draft);
    }
}
