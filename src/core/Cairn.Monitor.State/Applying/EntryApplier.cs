using Cairn.Common;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Attachments;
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
using Cairn.Monitor.State.Services;
using Cairn.Monitor.State.Sessions;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Monitor.State.Applying;

/// <summary>
/// Applies one log entry to the state. Each change edits the draft, and the draft becomes at most one new epoch.
/// </summary>
/// <remarks>
/// The previous state is never modified, and the new one depends only on it and on the entry. A monitor that crashes
/// therefore reaches the same state when it replays its log.
/// </remarks>
internal sealed class EntryApplier
{
    private const int CommandIdBytes = 16;

    private readonly LogEntry _entry;
    private readonly Draft _draft;
    private readonly bool _isProvisional;

    /// <summary>The result of each change, filled in as the changes are applied.</summary>
    private readonly ChangeResult[] _results;

    /// <summary>The commands of this entry that are not duplicates.</summary>
    private readonly List<NewCommand> _newCommands = [];

    /// <summary>The sessions, including the commands of this entry that have been executed so far.</summary>
    private CommandSessionTable _sessions;

    private EntryApplier(MonitorState state, OsdMap map, LogEntry entry, uint featureLevel)
    {
        _entry = entry;
        _draft = new Draft(state, map, entry.Limits ?? new Limits(), featureLevel);
        _isProvisional = featureLevel == ProvisionalLevel.Level;
        _results = new ChangeResult[entry.Changes.Count];
        _sessions = state.Sessions;
    }

    /// <summary>
    /// Applies a Raft log entry, and returns the new state, the result of each change, and the events. The feature
    /// level is the version of the rules by which entries are applied. Neither it nor the cluster time ever decreases.
    /// </summary>
    public static AppliedEntry Apply(MonitorState state, LogEntry entry, Action<int>? afterChange)
    {
        // A new leader that has not applied the entire log may underestimate the current level, and write an entry at a
        // lower one.
        uint featureLevel = Math.Max(state.ActiveFeatureLevel, entry.FeatureLevel);

        // Release 0.1 used a provisional level while a new cluster was starting, and such entries can still be
        // replayed. Unsupported older versions used the same number, but recorded no clock.
        bool isProvisional = ProvisionalLevel.Matches(featureLevel, entry.ClockMs);
        if (!isProvisional)
        {
            UnsupportedFeatureLevelException.ThrowIfUnknown(featureLevel);
        }

        bool endsRelease01 =
            state.ActiveFeatureLevel < FeatureLevel.Release02 && featureLevel >= FeatureLevel.Release02;

        // ClockMs is the cluster time, which never goes backward. StampUnixMs is the leader's wall clock, except that
        // entries at the provisional level use the cluster time for it too.
        long clock = Math.Max(state.ClockMs, entry.ClockMs);
        state = state with
        {
            ClockMs = clock,
            StampUnixMs = isProvisional ? clock : entry.StampUnixMs,
            ActiveFeatureLevel = featureLevel,
        };

        if (state.Map is null)
        {
            return ApplyToUninitializedState(state, entry, featureLevel);
        }

        EntryApplier applier = new(state, state.Map, entry, featureLevel);
        if (endsRelease01)
        {
            AttachmentConverter.Convert(applier._draft);
        }

        return applier.ApplyChanges(afterChange);
    }

    /// <summary>
    /// Creates the cluster's first map if the entry has a genesis change, and refuses all other changes.
    /// </summary>
    private static AppliedEntry ApplyToUninitializedState(MonitorState state, LogEntry entry, uint featureLevel)
    {
        ChangeResult[] results = new ChangeResult[entry.Changes.Count];
        for (int i = 0; i < results.Length; i++)
        {
            results[i] = ChangeResult.Refused(ErrorCode.Unavailable, "the cluster has not been initialized yet");
        }

        // Commands may arrive before the first leader has created the cluster.
        int genesisIndex = FindGenesis(entry);
        if (genesisIndex < 0)
        {
            return new AppliedEntry(state, results, []);
        }

        Genesis genesis = entry.Changes[genesisIndex].Genesis;
        OsdMap map = CreateFirstMap(genesis, state.StampUnixMs, featureLevel);
        results[genesisIndex] = ChangeResult.Ok("created the cluster") with { Epoch = 1 };

        string message = $"cluster {map.Fsid} created";
        StateEvent created = new(StateEventKind.Map, HealthSeverity.HealthOk, message, map.Epoch, OsdId.NoPrimary)
        {
            UnixMs = state.StampUnixMs,
        };

        MonitorState initialized = state with { Map = map, History = MapHistory.Create(map) };
        return new AppliedEntry(initialized, results, [created]);
    }

    /// <summary>Builds the map of epoch 1. At the provisional level, that map did not list the monitors.</summary>
    private static OsdMap CreateFirstMap(Genesis genesis, long stampUnixMs, uint featureLevel) =>
        new()
        {
            Fsid = WireGuid.Read(genesis.Fsid),
            Epoch = new Epoch(1),
            ModifiedUnixMs = stampUnixMs,
            Crush = CrushMap.CreateDefault(),
            Monitors = featureLevel == ProvisionalLevel.Level ? MonitorMap.None : MonitorMap.FromWire(genesis.Monitors),
            Revocations = CreateFirstRevocationList(featureLevel),
        };

    /// <summary>
    /// Returns the revocation list of epoch 1, which also stores the level that is required of OSDs. A new cluster has
    /// no older OSDs to wait for, so it requires the level of release 0.2 from the start.
    /// </summary>
    private static RevocationList CreateFirstRevocationList(uint featureLevel)
    {
        if (featureLevel < FeatureLevel.Release02)
        {
            return RevocationList.Empty;
        }

        return RevocationList.Empty with
        {
            RequiredOsdLevel = FeatureLevel.Release02,
        };
    }

    /// <summary>Returns the index of the entry's first genesis change, or -1 if it has none.</summary>
    private static int FindGenesis(LogEntry entry)
    {
        for (int i = 0; i < entry.Changes.Count; i++)
        {
            if (entry.Changes[i].Genesis is not null)
            {
                return i;
            }
        }

        return -1;
    }

    /// <summary>Applies each change of the entry to the draft, and then turns the draft into the new state.</summary>
    private AppliedEntry ApplyChanges(Action<int>? afterChange)
    {
        ChangeEffect[] effects = new ChangeEffect[_results.Length];
        for (int i = 0; i < _results.Length; i++)
        {
            DraftCheckpoint checkpoint = new(_draft);

            // A destructive change is refused if another one has succeeded since its safety check.
            _results[i] = ApplyWithSafetyRevision(_entry.Changes[i], i);
            effects[i] = checkpoint.GetEffect();
            afterChange?.Invoke(i);
        }

        JobOperations.Reconcile(_draft);
        RemoveExpired(_draft);

        // The results are completed and logged only now, because they include the epoch that the entry has produced.
        MonitorState state = CreateEpochIfMapChanged();
        OsdMap map = state.Map!;
        SetResultEpochs(map.Epoch);
        CompleteAndLogNewCommands();
        ClusterLogRecorder.RecordOsdChanges(_draft, _draft.PreviousMap, map);

        state = WithDraftRecords(state);
        if (_isProvisional)
        {
            // Release 0.1 wrote this entry while a new cluster was starting. It kept fewer records then, and the replay
            // must reach the same state.
            state = ProvisionalLevel.RemoveNewerRecords(state);
        }

        return new AppliedEntry(state, _results, _draft.Events) { Effects = effects };
    }

    /// <summary>Returns the state with the draft's records other than the map, and with trimmed histories.</summary>
    private MonitorState WithDraftRecords(MonitorState state) =>
        state with
        {
            History = TrimHistory(_draft, state.History),
            Osds = _draft.Osds,
            Sessions = _sessions,
            LegacyResults = BuildLegacyResults(),
            Config = _draft.Config,
            Mutes = _draft.Mutes,
            DiskAllowances = _draft.DiskAllowances,
            Certificates = _draft.Certificates,
            Secrets = _draft.Secrets,
            Log = TrimLog(_draft),
            Crashes = _draft.Crashes,
            Services = _draft.Services,
            Volumes = _draft.Volumes,
            Operations = _draft.Operations,
            SafetyRevision = _draft.SafetyRevision,
        };

    /// <summary>
    /// Applies a change, unless its safety check is outdated. The safety revision counts the destructive changes that
    /// have succeeded, so each of them makes all earlier checks outdated. See <see cref="SafetyPolicy"/>.
    /// </summary>
    private ChangeResult ApplyWithSafetyRevision(Change change, int index)
    {
        // The first entries in a log of release 0.1 may be provisional, and were applied without a safety revision.
        if (_isProvisional || !IsDestructive(change))
        {
            return ApplyChange(change, index);
        }

        if (change.HasCheckedRevision && change.CheckedRevision != _draft.SafetyRevision)
        {
            return ChangeResult.RetryLater(
                ErrorCode.ConcurrentChange,
                "another destructive change was applied after the safety check"
            );
        }

        ChangeResult result = ApplyChange(change, index);
        if (result.Status == CommandStatus.Ok)
        {
            _draft.SafetyRevision++;
        }

        return result;
    }

    private static bool IsDestructive(Change change)
    {
        if (change.HasCheckedRevision)
        {
            return true;
        }

        // IsForced returns null only for a command that is not destructive.
        return change.Command is not null && SafetyPolicy.IsForced(change.Command) is not null;
    }

    /// <summary>
    /// Returns the previous state with the draft's map as its next epoch, and emits the events of that epoch. Returns
    /// the previous state itself if the map has not changed.
    /// </summary>
    private MonitorState CreateEpochIfMapChanged()
    {
        MonitorState state = _draft.PreviousState;
        OsdMap previous = _draft.PreviousMap;
        if (ReferenceEquals(_draft.Map, previous) || _draft.Map.Equals(previous))
        {
            return state;
        }

        RedundantPgTempFinder pgTempCache = state.PgTempCache;
        OsdMap cleaned = MapCleaner.RemoveStaleEntries(previous, _draft.Map, ref pgTempCache);
        OsdMap next = StampAsNextEpoch(cleaned, previous);
        RequireIdsNotReusable(previous, next);

        MapHistory history = state.History.Append(previous, next);
        MapEventWriter.Write(_draft, previous, next);

        // Parent is the previous map's digest, or 0 when replaying early entries of release 0.1, which kept no digests.
        // The previous map is recorded too, because it may be the first map or come from such an entry.
        bool hasParentDigest = next.Parent != 0;
        return state with
        {
            Map = next,
            History = history,
            Digests = hasParentDigest ? state.Digests.WithMap(previous).WithMap(next) : state.Digests,
            PgTempCache = pgTempCache,
        };
    }

    /// <summary>
    /// Gives a map its epoch and its modification time and, except at the provisional level, the digest of its parent.
    /// </summary>
    private OsdMap StampAsNextEpoch(OsdMap map, OsdMap previous)
    {
        OsdMap stamped = map with { Epoch = _draft.NextEpoch, ModifiedUnixMs = _draft.StampUnixMs };
        return _isProvisional ? stamped : stamped.AsSuccessorOf(previous);
    }

    private static void RequireIdsNotReusable(OsdMap previous, OsdMap next)
    {
        // A reused ID would give a new pool or snapshot the objects of a removed one.
        Invariant.Require(
            next.MaxPoolId >= previous.MaxPoolId,
            $"epoch {next.Epoch} must not allow pool IDs to be reused"
        );
        Invariant.Require(
            next.NewestSnapshot >= previous.NewestSnapshot,
            $"epoch {next.Epoch} must not allow snapshot IDs to be reused"
        );
    }

    /// <summary>Sets the epoch of each result that has none. An earlier result keeps its original epoch.</summary>
    private void SetResultEpochs(Epoch epoch)
    {
        for (int i = 0; i < _results.Length; i++)
        {
            if (_results[i].Epoch == 0)
            {
                _results[i] = _results[i] with { Epoch = epoch.Value };
            }
        }
    }

    /// <summary>Stores the epochs of the new commands in their sessions, and records them in the cluster log.</summary>
    private void CompleteAndLogNewCommands()
    {
        foreach (NewCommand command in _newCommands)
        {
            ChangeResult result = _results[command.Index];
            if (command.Session is not null)
            {
                _sessions = _sessions.SetResultEpoch(command.Entity, command.Session, result.Epoch);
            }

            ClusterLogRecorder.RecordCommand(_draft, _entry.Changes[command.Index], result);
        }
    }

    private LegacyResultCache BuildLegacyResults()
    {
        if (_draft.FeatureLevel >= FeatureLevel.Release02)
        {
            return LegacyResultCache.Empty;
        }

        LegacyResultCache cache = _draft.PreviousState.LegacyResults;
        foreach (NewCommand command in _newCommands)
        {
            cache = cache.Add(command.Id, _results[command.Index].ToStored());
        }

        return cache;
    }

    private ChangeResult ApplyChange(Change change, int index) =>
        change.KindCase switch
        {
            Change.KindOneofCase.Command => ApplyOnce(change, index, change.Command.Id, change.Command.Session),
            Change.KindOneofCase.Refused => ApplyOnce(change, index, change.Refused.Id, change.Refused.Session),
            _ => ApplyInternalChange(_draft, change),
        };

    /// <summary>Applies a change that is not a command, and that therefore has no ID to detect duplicates by.</summary>
    private static ChangeResult ApplyInternalChange(Draft draft, Change change) =>
        change.KindCase switch
        {
            Change.KindOneofCase.OsdBooted => OsdBootHandler.Apply(draft, change.OsdBooted),
            Change.KindOneofCase.OsdMarkDown => OsdDownHandler.Apply(draft, change.OsdMarkDown),
            Change.KindOneofCase.OsdMarkOut => OsdOutHandler.Apply(draft, change.OsdMarkOut),
            Change.KindOneofCase.SlowDiskStep => SlowDiskHandler.Apply(draft, change.SlowDiskStep),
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
            Change.KindOneofCase.ServiceStarted => ServiceHandler.RecordStart(draft, change.ServiceStarted),
            Change.KindOneofCase.ServiceStopped => ServiceHandler.RecordStop(draft, change.ServiceStopped),
            Change.KindOneofCase.ServiceSilent => ServiceHandler.RecordSilence(draft, change.ServiceSilent),
            Change.KindOneofCase.CatalogEnable => CatalogLoader.Enable(draft),
            Change.KindOneofCase.CatalogFreeze => CatalogLoader.Freeze(draft, change.CatalogFreeze),
            Change.KindOneofCase.CatalogLoad => CatalogLoader.Load(draft, change.CatalogLoad),
            Change.KindOneofCase.HandlesExpired => DetachHandler.Expire(draft, change.HandlesExpired),
            Change.KindOneofCase.OperationStep => ApplyOperationStep(draft, change.OperationStep),
            Change.KindOneofCase.TrimMaps => RequestMapTrim(draft, change.TrimMaps),
            Change.KindOneofCase.Genesis => ChangeResult.Exists("the cluster has already been created"),
            Change.KindOneofCase.Expire => ChangeResult.Ok(),
            _ => ChangeResult.Invalid(
                ErrorCode.UpgradeRequired,
                "this monitor's release does not support this type of Raft log entry"
            ),
        };

    private static ChangeResult ApplyOperationStep(Draft draft, OperationStep step) =>
        draft.Operations.Find(step.Id) is { IsRunByLeader: false }
            ? OperationCommandHandler.Observe(draft, step)
            : OsdOperationHandler.Advance(draft, step);

    /// <summary>Executes a command and records its result, unless it has or may have been executed before.</summary>
    /// <param name="session">Null for the leader's own commands, which it proposes only once.</param>
    private ChangeResult ApplyOnce(Change change, int index, ByteString commandId, CommandSession? session)
    {
        if (commandId.Length != CommandIdBytes)
        {
            return ChangeResult.Invalid("the command ID is missing or is not 16 bytes long");
        }

        // Release 0.1 ignored the session of a newer client's command, but kept it in the log as an unknown field.
        if (_draft.FeatureLevel < FeatureLevel.Release02)
        {
            session = null;
        }

        Guid id = WireGuid.Read(commandId);
        string entity = change.Sender?.Entity ?? "";
        ChangeResult? reply = session is null ? FindLegacyResult(id) : _sessions.Admit(entity, session);
        if (reply is not null)
        {
            return reply;
        }

        ChangeResult result = Execute(change);
        _newCommands.Add(new NewCommand(id, index, entity, session));
        if (session is not null)
        {
            _sessions = _sessions.Record(entity, session, result, _draft.Limits, _draft.ClockMs);
        }

        return result;
    }

    private ChangeResult Execute(Change change)
    {
        // The leader has logged this result instead of the command. See RefusedCommandFilter.
        if (change.Refused is not null)
        {
            return ChangeResult.FromWire(change.Refused.Result);
        }

        Command command = change.Command;
        if (ProvisionalLevel.IsInEffect(_draft))
        {
            return ProvisionalLevel.ApplyCommand(_draft, command, reduced => Dispatch(_draft, reduced, change.Sender));
        }

        return Dispatch(_draft, command, change.Sender);
    }

    /// <summary>Returns the result with which release 0.1 answered a retry, or null if the command was new.</summary>
    private ChangeResult? FindLegacyResult(Guid id)
    {
        if (_draft.FeatureLevel >= FeatureLevel.Release02)
        {
            return null;
        }

        CommandResult? cached = _draft.PreviousState.LegacyResults.Find(id);
        if (cached is not null)
        {
            return ChangeResult.FromWire(cached);
        }

        // The original may also be earlier in this same entry, in which case its result is not cached yet.
        foreach (NewCommand earlier in _newCommands)
        {
            if (earlier.Id == id)
            {
                return _results[earlier.Index];
            }
        }

        return null;
    }

    /// <summary>Runs a command's handler, and converts an invalid CRUSH edit into a refusal.</summary>
    private static ChangeResult Dispatch(Draft draft, Command command, Sender? sender)
    {
        OsdMap map = draft.Map;
        try
        {
            string entity = sender?.Entity ?? "";
            ChangeResult result = RunHandler(draft, command, entity, sender);
            OsdOperationHandler.TrackCaRotation(draft, map.Revocations.TrustedCas, entity);
            return WithCapabilityReport(result, draft, map, command);
        }
        catch (CrushException refused)
        {
            // The CRUSH map does not allow this edit. Handlers store their result last, so nothing has changed yet.
            Invariant.Require(ReferenceEquals(map, draft.Map), "a refused command must not change the map");
            return ChangeResult.Refused(refused.Code, refused.Message);
        }
    }

    /// <summary>
    /// Adds the grants that a command has changed to its result. Release 0.1 stored results without them.
    /// </summary>
    private static ChangeResult WithCapabilityReport(ChangeResult result, Draft draft, OsdMap before, Command command)
    {
        if (result.Status != CommandStatus.Ok || draft.IsFromRelease01 || ReferenceEquals(before, draft.Map))
        {
            return result;
        }

        return result with
        {
            Capabilities = CapabilityDiff.Compute(before, draft.Map, command),
        };
    }

    private static ChangeResult RunHandler(Draft draft, Command command, string entity, Sender? sender)
    {
        ChangeResult? refusal = Lineage.CheckNotRevoked(draft, sender)
            ?? IdentityGuard.Check(draft.Map, command)
            ?? MapHistoryLimit.Check(draft, command, entity);
        if (refusal is not null)
        {
            return refusal;
        }

        if (command.Volume is not null)
        {
            return VolumeCommandHandler.Apply(draft, command, entity, sender?.Salt ?? 0);
        }

        refusal = CatalogLoader.RefuseCatalogBypass(draft, command);
        if (refusal is not null)
        {
            return refusal;
        }

        return CommandDispatcher.Apply(draft, command, entity, sender);
    }

    private static ChangeResult RequestMapTrim(Draft draft, TrimMaps trim)
    {
        draft.TrimBefore = new Epoch(trim.OldestEpoch);
        return ChangeResult.Ok();
    }

    private static MapHistory TrimHistory(Draft draft, MapHistory history)
    {
        if (draft.TrimBefore == Epoch.None)
        {
            return history.TrimToLimit();
        }

        bool keepsMinimum = !history.IsLarge || draft.IsFromRelease01;
        return history.TrimTo(draft.TrimBefore, keep: keepsMinimum ? MapHistory.MinEpochs : 0u);
    }

    private static ClusterLog TrimLog(Draft draft)
    {
        bool isUnchanged = ReferenceEquals(draft.Log, draft.PreviousState.Log);
        if (isUnchanged || draft.Limits.LogBytesMax == 0)
        {
            return draft.Log;
        }

        return draft.Log.Trim((long)draft.Limits.LogBytesMax, (long)draft.Limits.LogAgeMaxMs, draft.ClockMs);
    }

    /// <summary>
    /// Removes what has expired by the entry's cluster time, and starts to purge the expired parts of the trash.
    /// </summary>
    private static void RemoveExpired(Draft draft)
    {
        RemoveExpiredBlocklistEntries(draft);
        RemoveExpiredMutes(draft);
        TrashHandler.StartPurgingExpired(draft);
        VolumeSnapshotHandler.RemoveReleased(draft);
        VolumeTrashHandler.StartPurgingExpired(draft);
        JoinTokenHandler.RemoveExpired(draft);
    }

    private static void RemoveExpiredBlocklistEntries(Draft draft)
    {
        foreach ((string client, long until) in draft.Map.Blocklist)
        {
            if (until <= draft.ClockMs)
            {
                draft.Map = draft.Map with { Blocklist = draft.Map.Blocklist.Remove(client) };
            }
        }
    }

    private static void RemoveExpiredMutes(Draft draft)
    {
        foreach ((string code, HealthMute mute) in draft.Mutes)
        {
            bool hasExpiry = mute.UntilUnixMs > 0;
            if (hasExpiry && mute.UntilUnixMs <= draft.ClockMs)
            {
                draft.Mutes = draft.Mutes.Remove(code);
            }
        }
    }

    /// <summary>A command that was executed, and its index among the changes of the entry.</summary>
    private readonly record struct NewCommand(Guid Id, int Index, string Entity, CommandSession? Session);
}
