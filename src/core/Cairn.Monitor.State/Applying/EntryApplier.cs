using Cairn.Common;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Conversion;
using Cairn.Monitor.State.Crashes;
using Cairn.Monitor.State.Daemons;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Membership;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Quotas;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Monitor.State.Applying;

/// <summary>
/// Applies one log entry to the state. Each change edits the draft, and the draft becomes at most one new epoch.
/// </summary>
internal static class EntryApplier
{
    public static AppliedEntry Apply(MonitorState state, LogEntry entry)
    {
        // A new leader that has not applied the entire log may underestimate the current level, and write an entry at a
        // lower one.
        uint featureLevel = Math.Max(state.ActiveFeatureLevel, entry.FeatureLevel);
        bool isProvisional = ProvisionalLevel.Matches(featureLevel, entry.ClockMs);
        if (!isProvisional)
        {
            UnsupportedFeatureLevelException.ThrowIfUnknown(featureLevel);
        }

        long clock = Math.Max(state.ClockMs, entry.ClockMs);
        state = state with
        {
            ClockMs = clock,
            StampUnixMs = isProvisional ? clock : entry.StampUnixMs,
            ActiveFeatureLevel = featureLevel,
        };
        return state.Map is null
            ? ApplyToUninitializedState(state, entry, featureLevel)
            : ApplyChanges(state, state.Map, entry, featureLevel);
    }

    private static AppliedEntry ApplyToUninitializedState(MonitorState state, LogEntry entry, uint featureLevel)
    {
        var results = entry
            .Changes.Select(_ =>
                ChangeResult.Refused(ErrorCode.Unavailable, "the cluster has not been initialized yet")
            )
            .ToArray();
        // Commands may arrive before the first leader has created the cluster.
        int genesis = Enumerable
            .Range(0, entry.Changes.Count)
            .FirstOrDefault(i => entry.Changes[i].Genesis is not null, -1);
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
            Monitors =
                featureLevel == ProvisionalLevel.Level
                    ? MonitorMap.None
                    : MonitorMap.FromWire(entry.Changes[genesis].Genesis.Monitors),
        };
        results[genesis] = ChangeResult.Ok("created the cluster") with { Epoch = 1 };
        StateEvent created = new(
            StateEventKind.Map,
            Maps.Stats.HealthSeverity.HealthOk,
            $"cluster {map.Fsid} created",
            map.Epoch,
            OsdId.NoPrimary
        )
        {
            UnixMs = state.StampUnixMs,
        };
        return new AppliedEntry(state with { Map = map, History = MapHistory.Create(map) }, results, [created]);
    }

    private static AppliedEntry ApplyChanges(MonitorState state, OsdMap map, LogEntry entry, uint featureLevel)
    {
        Draft draft = new(state, map, entry.Limits ?? new Limits(), featureLevel);
        bool isProvisional = featureLevel == ProvisionalLevel.Level;
        CommandResultCache resultCache = state.Commands;
        List<(Guid Id, int Index)> newCommands = [];
        ChangeResult[] results = new ChangeResult[entry.Changes.Count];
        for (int i = 0; i < results.Length; i++)
        {
            Change change = entry.Changes[i];
            bool isDestructive =
                !isProvisional
                && (
                    change.HasCheckedRevision
                    || (change.Command is { } command && SafetyPolicy.IsForced(command) is not null)
                );
            results[i] =
                isDestructive && change.HasCheckedRevision && change.CheckedRevision != draft.SafetyRevision
                    ? ChangeResult.RetryLater(
                        ErrorCode.ConcurrentChange,
                        "another destructive change was applied after the safety check"
                    )
                    : ApplyChange(draft, change, resultCache, newCommands, results, i);
            draft.SafetyRevision += isDestructive && results[i].Status == CommandStatus.Ok ? 1u : 0;
        }

        RemoveExpired(draft);
        OsdMap next = draft.Map;
        MapHistory history = state.History;
        RedundantPgTempFinder pgTempCache = state.PgTempCache;
        if (!ReferenceEquals(next, map) && !next.Equals(map))
        {
            next = MapCleaner.RemoveStaleEntries(map, next, ref pgTempCache);
            next = next with { Epoch = draft.NextEpoch, ModifiedUnixMs = draft.StampUnixMs };
            if (!isProvisional)
            {
                next = next.AsSuccessorOf(map);
            }

            history = history.Append(map, next);
            MapEventWriter.Write(draft, map, next);
        }
        else
        {
            next = map;
        }

        for (int i = 0; i < results.Length; i++)
        {
            results[i] = results[i].Epoch == 0 ? results[i] with { Epoch = next.Epoch.Value } : results[i];
        }

        foreach ((Guid id, int index) in newCommands)
        {
            resultCache = resultCache.Add(id, results[index].ToWire());
            ClusterLogRecorder.RecordCommand(draft, entry.Changes[index], results[index]);
        }

        ClusterLogRecorder.RecordOsdChanges(draft, map, next);
        MonitorState after = state with
        {
            Map = next,
            History = draft.TrimBefore > Epoch.None ? history.TrimTo(draft.TrimBefore) : history.TrimToLimit(),
            Digests =
                ReferenceEquals(next, map) || next.Parent == 0
                    ? state.Digests
                    : state.Digests.WithMap(map).WithMap(next),
            PgTempCache = pgTempCache,
            Osds = draft.Osds,
            Commands = resultCache,
            Config = draft.Config,
            Mutes = draft.Mutes,
            Certificates = draft.Certificates,
            Secrets = draft.Secrets,
            Log = TrimLog(draft),
            Crashes = draft.Crashes,
            Volumes = draft.Volumes,
            Operations = draft.Operations,
            SafetyRevision = draft.SafetyRevision,
        };
        if (isProvisional)
        {
            after = ProvisionalLevel.RemoveNewerRecords(after);
        }

        return new AppliedEntry(after, results, draft.Events);
    }

    private static ChangeResult ApplyChange(
        Draft draft,
        Change change,
        CommandResultCache resultCache,
        List<(Guid Id, int Index)> newCommands,
        ChangeResult[] results,
        int index
    ) =>
        change.KindCase switch
        {
            Change.KindOneofCase.Command => ApplyCommand(draft, change, resultCache, newCommands, results, index),
            Change.KindOneofCase.Refused => CheckDuplicateCommand(
                change.Refused.Id,
                resultCache,
                newCommands,
                results,
                index
            ) ?? ChangeResult.FromWire(change.Refused.Result),
            Change.KindOneofCase.OsdBooted => OsdBootHandler.Apply(draft, change.OsdBooted),
            Change.KindOneofCase.OsdMarkDown => OsdDownHandler.Apply(draft, change.OsdMarkDown),
            Change.KindOneofCase.OsdMarkOut => OsdOutHandler.Apply(draft, change.OsdMarkOut),
            Change.KindOneofCase.OsdAlive => OsdAliveHandler.Apply(draft, change.OsdAlive),
            Change.KindOneofCase.PgTemp => PgTempHandler.Apply(draft, change.PgTemp),
            Change.KindOneofCase.PoolFull => PoolFullHandler.Apply(draft, change.PoolFull),
            Change.KindOneofCase.OsdFeatureLevel => OsdFeatureLevelHandler.Apply(draft, change.OsdFeatureLevel),
            Change.KindOneofCase.RequireOsdLevel => OsdFeatureLevelHandler.Require(draft, change.RequireOsdLevel),
            Change.KindOneofCase.MonitorMapInit => MonitorMembershipHandler.Initialize(draft, change.MonitorMapInit),
            Change.KindOneofCase.MonitorReady => MonitorMembershipHandler.PromoteToMember(draft, change.MonitorReady),
            Change.KindOneofCase.NamespacesRemoved => TrashHandler.RemovePurgedNamespaces(
                draft,
                change.NamespacesRemoved
            ),
            Change.KindOneofCase.SnapshotsTrimmed => SnapshotHandler.RecordTrimCompletion(
                draft,
                change.SnapshotsTrimmed
            ),
            Change.KindOneofCase.SnapshotsDue => SnapshotScheduleHandler.RunSchedules(draft),
            Change.KindOneofCase.HealthUpdate => ClusterLogRecorder.RecordHealth(draft, change.HealthUpdate),
            Change.KindOneofCase.Crash => CrashHandler.Record(draft, change.Crash),
            Change.KindOneofCase.CatalogEnable => CatalogLoader.Enable(draft),
            Change.KindOneofCase.CatalogFreeze => CatalogLoader.Freeze(draft, change.CatalogFreeze),
            Change.KindOneofCase.CatalogLoad => CatalogLoader.Load(draft, change.CatalogLoad),
            Change.KindOneofCase.HandlesExpired => VolumeOpenHandler.Expire(draft, change.HandlesExpired),
            Change.KindOneofCase.OperationStep => OperationHandler.Advance(draft, change.OperationStep),
            Change.KindOneofCase.TrimMaps => RequestMapTrim(draft, change.TrimMaps),
            Change.KindOneofCase.Genesis => ChangeResult.Exists("the cluster has already been created"),
            Change.KindOneofCase.Expire => ChangeResult.Ok(),
            _ => ChangeResult.Invalid(
                ErrorCode.UpgradeRequired,
                "this monitor's release does not support this type of Raft log entry"
            ),
        };

    /// <returns>
    /// The earlier result if the command is a duplicate, or an error if it has no ID. Null if the command is new, in
    /// which case its result will be cached.
    /// </returns>
    private static ChangeResult? CheckDuplicateCommand(
        ByteString commandId,
        CommandResultCache resultCache,
        List<(Guid Id, int Index)> newCommands,
        ChangeResult[] results,
        int index
    )
    {
        if (commandId.Length != 16)
        {
            return ChangeResult.Invalid("the command ID is missing or is not 16 bytes long");
        }

        Guid id = WireGuid.Read(commandId);
        if (resultCache.Find(id) is { } before)
        {
            return ChangeResult.FromWire(before);
        }

        foreach ((Guid seen, int at) in newCommands)
        {
            if (seen == id)
            {
                return results[at];
            }
        }

        newCommands.Add((id, index));
        return null;
    }

    private static ChangeResult ApplyCommand(
        Draft draft,
        Change change,
        CommandResultCache resultCache,
        List<(Guid Id, int Index)> newCommands,
        ChangeResult[] results,
        int index
    )
    {
        Command command = change.Command;
        if (CheckDuplicateCommand(command.Id, resultCache, newCommands, results, index) is { } earlierResult)
        {
            return earlierResult;
        }

        if (ProvisionalLevel.IsInEffect(draft))
        {
            return ProvisionalLevel.ApplyCommand(draft, command, reduced => Dispatch(draft, reduced, change.Sender));
        }

        return Dispatch(draft, command, change.Sender);
    }

    private static ChangeResult Dispatch(Draft draft, Command command, Sender? sender)
    {
        OsdMap map = draft.Map;
        try
        {
            string entity = sender?.Entity ?? "";
            ChangeResult result = command.Volume is not null
                ? VolumeCommandHandler.Apply(draft, command, entity, sender?.Salt ?? 0)
                : PoolIdentityHandler.Validate(draft, command)
                    ?? CatalogLoader.RefuseCatalogBypass(draft, command)
                    ?? CommandDispatcher.Apply(draft, command, entity);
            OperationHandler.TrackCaRotation(draft, map.Revocations.TrustedCas, entity);
            return result;
        }
        catch (CrushException refused)
        {
            // The CRUSH map does not allow this edit. Handlers store their result last, so nothing has changed yet.
            Invariant.Require(ReferenceEquals(map, draft.Map), "a refused command must not change the map");
            return ChangeResult.Refused(refused.Code, refused.Message);
        }
    }

    private static ChangeResult RequestMapTrim(Draft draft, TrimMaps trim)
    {
        draft.TrimBefore = new Epoch(trim.OldestEpoch);
        return ChangeResult.Ok();
    }

    private static ClusterLog TrimLog(Draft draft) =>
        ReferenceEquals(draft.Log, draft.PreviousState.Log) || draft.Limits.LogBytesMax == 0
            ? draft.Log
            : draft.Log.Trim((long)draft.Limits.LogBytesMax, (long)draft.Limits.LogAgeMaxMs, draft.ClockMs);

    private static void RemoveExpired(Draft draft)
    {
        foreach ((string client, long until) in draft.Map.Blocklist)
        {
            if (until <= draft.ClockMs)
            {
                draft.Map = draft.Map with { Blocklist = draft.Map.Blocklist.Remove(client) };
            }
        }

        foreach ((string code, HealthMute mute) in draft.Mutes)
        {
            if (mute.UntilUnixMs > 0 && mute.UntilUnixMs <= draft.ClockMs)
            {
                draft.Mutes = draft.Mutes.Remove(code);
            }
        }

        TrashHandler.StartPurgingExpired(draft);
        VolumeSnapshotHandler.RemoveReleased(draft);
        VolumeTrashHandler.StartPurgingExpired(draft);
        JoinTokenHandler.RemoveExpired(draft);
    }
}
