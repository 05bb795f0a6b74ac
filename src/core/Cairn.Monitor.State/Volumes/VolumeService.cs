using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// The leader's part of the volume catalog that does not pass through the Raft log: it answers queries and heartbeats,
/// and determines which processes have stopped sending them. This state is volatile, the caller supplies the time, and
/// calls must not be concurrent.
/// </summary>
public sealed class VolumeService
{
    /// <summary>
    /// Clients send a heartbeat every two seconds. This leaves time for a server to restart, and for a change of
    /// leader.
    /// </summary>
    public const long SessionTimeoutMs = 40_000;

    /// <summary>
    /// Job handles expire sooner, so that a killed command can be rerun promptly. A slow job registers its handle
    /// again.
    /// </summary>
    public const long JobTimeoutMs = 6_000;

    internal const int MaxReplyBytes = 32 << 20;

    /// <summary>
    /// If this monitor was suspended or was not the leader for this long, missing heartbeats do not imply dead clients.
    /// </summary>
    private const long MaxTickGapMs = 3_000;

    /// <summary>
    /// A page of a listing ends once it reaches this size. Labels and ancestors can make a single entry very large.
    /// </summary>
    private const int PageBytes = 256 << 10;

    /// <summary>
    /// Bounds the volumes on which one entity's handles expire in one entry, during which no other command is applied.
    /// </summary>
    private const int MaxExpiriesPerTick = 200;

    private const int MaxReasonLength = 300;
    private const int MaxHeartbeatBytes = 1 << 20;

    private readonly SortedDictionary<VolumeSession, (long SeenMs, Dictionary<VolumeKey, string> Waits)> _sessions = [];

    private readonly VolumeLoadTracker _loads = new();

    /// <summary>The numbers of the handles that ran jobs at the last evaluation.</summary>
    private ILookup<VolumeSession, ulong> _jobs = Array.Empty<ulong>().ToLookup(static _ => default(VolumeSession));

    private long _lastTickMs = long.MinValue / 2;

    /// <summary>Whether the leader answers the command by itself.</summary>
    public static bool IsQuery(VolumeCommand command) =>
        command is { List: not null } or { Describe: not null } or { Heartbeat: not null };

    /// <summary>Whether the answer to a query must reflect every command that has been completed.</summary>
    public static bool NeedsReadBarrier(VolumeCommand command) => command.Heartbeat is not { Confirm: false };

    /// <returns>The refusal, or null if the client's map is part of these monitors' history.</returns>
    public static CommandResult? CheckHistory(MonitorState state, VolumeCommand command)
    {
        bool isLost =
            command.KnownEpoch > state.Epoch.Value
            || (
                command.KnownDigest != 0
                && state.Digests.Find(new Maps.Epoch(command.KnownEpoch)) is not 0 and var digest
                && digest != command.KnownDigest
            );
        string message =
            $"this client's map (epoch {command.KnownEpoch}) is missing from the monitors' map history; run 'cairn health'";
        return isLost ? ChangeResult.Refused(ErrorCode.HistoryDiverged, message).ToWire() : null;
    }

    /// <summary>
    /// Adds the descriptions of its volumes to the result of a command. The log's result cache does not store them.
    /// </summary>
    public static CommandResult Complete(MonitorState state, string entity, VolumeCommand command, CommandResult result)
    {
        if (result is not { Status: CommandStatus.Ok, Volume: { } reply })
        {
            return result;
        }

        // The result may be the cached one of another command with the same ID, so it does not prove access to these
        // targets.
        CatalogView view = new(state.Map!, state.Volumes, entity);
        IEnumerable<VolumeKey> keys = command.SnapshotCommit is not null
            ? command.Volumes.Select(static t => new VolumeKey(t.Pool, t.Id)).Distinct()
            : command.Volumes.Take(1).Select(t => new VolumeKey(t.Pool, reply.Id));
        result = result.Clone();
        long bytes = 0;
        foreach (
            CatalogVolume volume in keys.Select(state.Volumes.Find)
                .OfType<CatalogVolume>()
                .Where(v => view.Allows(VolumeAccess.Read, v.Pool, v.Record.Id) || view.FindPublication(v) is not null)
                .TakeWhile(_ => bytes < MaxReplyBytes)
        )
        {
            VolumeDescription description = view.Describe(
                volume,
                reply.Snapshot == 0 ? null : s => s.Snapshot == reply.Snapshot
            );
            if (command.SnapshotCommit is not null)
            {
                // The command has checked that the records fit into a reply, so only a replayed ID can reach the limit.
                description.Ancestors.Clear();
                description.Handles.Clear();
            }

            result.Volume.Volumes.Add(description);
            bytes += description.CalculateSize();
        }

        return result;
    }

    public CommandResult Answer(MonitorState state, string entity, VolumeCommand command, long nowMs)
    {
        ChangeResult result;
        try
        {
            VolumeRefusedException.ThrowIf(VolumeCommandHandler.Validate(command));
            CatalogView view = new(state.Map!, state.Volumes, entity);
            bool snapshots = command.Describe is { Snapshots: true };
            VolumeDescription DescribeTarget(VolumeTarget target) =>
                Describe(
                    view,
                    view.Find(
                        command.Describe.FollowMoves ? view.Follow(target, command.Describe.FormerPath) : target,
                        VolumeAccess.Read,
                        "read this volume",
                        orIfPublished: !snapshots,
                        orIfKept: snapshots
                    ),
                    snapshots ? static s => s is { Temporary: false, CopyOf: 0 } : null
                );
            VolumeReply reply =
                command.Heartbeat is not null ? AnswerHeartbeat(view, command, nowMs)
                : command.List is not null ? List(view, command.Volumes[0].Pool, command.List)
                : new VolumeReply { Volumes = { LimitReply(command.Volumes.Select(DescribeTarget)) } };
            result = ChangeResult.Ok() with { Volume = reply };
        }
        catch (VolumeRefusedException refused)
        {
            result = refused.Result;
        }

        return (result with { Epoch = state.Epoch.Value }).ToWire();
    }

    /// <summary>
    /// Records a rejected heartbeat, for example after a key was revoked. The process is alive, and its I/O waits.
    /// </summary>
    /// <remarks>A client that has been removed is not coming back, so its handles expire.</remarks>
    public void RecordRejectedHeartbeat(
        MonitorState state,
        string entity,
        VolumeCommand command,
        string reason,
        long nowMs
    )
    {
        VolumeSession session = new(entity, command.Client?.Id ?? 0);
        if (
            state.Volumes.Sessions.TryGetValue(session, out var volumes)
            && (entity == ClientCaps.Administrator || state.Map!.Auth.ContainsKey(entity))
        )
        {
            _sessions[session] = (nowMs, volumes.ToDictionary(static key => key, _ => reason));
        }
    }

    /// <summary>Returns the volumes whose I/O is blocked, with the process and the reason.</summary>
    public IReadOnlyList<(VolumeKey Volume, string Reason)> GetBlockedVolumes() =>
        [.. _sessions.SelectMany(static s => s.Value.Waits.Select(w => (w.Key, $"{s.Key.Entity}: {w.Value}")))];

    public IReadOnlyList<VolumeLoadReport> GetLoads(MonitorState state, long nowMs) =>
        _loads.GetReports(new CatalogView(state.Map!, state.Volumes), nowMs);

    /// <summary>Returns the changes that are due. The leader calls this at least once per second.</summary>
    public IReadOnlyList<Change> Evaluate(MonitorState state, long nowMs)
    {
        bool hasGap = nowMs - _lastTickMs > MaxTickGapMs;
        _lastTickMs = nowMs;
        _loads.RemoveClosed(state.Volumes);
        foreach (
            VolumeSession ended in _sessions.Keys.Where(s => hasGap || !state.Volumes.Sessions.ContainsKey(s)).ToArray()
        )
        {
            _sessions.Remove(ended);
        }

        ILookup<VolumeSession, ulong> previousJobs = _jobs;
        _jobs = state
            .Volumes.Pools.Values.SelectMany(static p => p.Unsettled.SelectMany(id => p.Volumes[id].LiveHandles))
            .Where(static h => h.RunsJob)
            .ToLookup(VolumeSession.Of, static h => h.Number);
        List<Change> changes = CatalogLoader.CanEnable(state.Map!, state.ActiveFeatureLevel, state.GetOsdRecord)
            ? [new Change { CatalogEnable = new CatalogEnable() }]
            : [];
        Dictionary<string, int> expiring = [];
        foreach ((VolumeSession session, var volumes) in state.Volumes.Sessions)
        {
            // Starting a job is a sign of life. A process whose earlier handles were short-lived has had no reason to
            // send heartbeats.
            if (!_sessions.TryAdd(session, (nowMs, [])) && _jobs[session].Except(previousJobs[session]).Any())
            {
                _sessions[session] = _sessions[session] with { SeenMs = nowMs };
            }

            long silentMs = nowMs - _sessions[session].SeenMs;
            if (
                silentMs > (_jobs.Contains(session) ? JobTimeoutMs : SessionTimeoutMs)
                && expiring.GetValueOrDefault(session.Entity) is < MaxExpiriesPerTick and var count
            )
            {
                expiring[session.Entity] = count + volumes.Count;
                HandlesExpired expired = new() { Entity = session.Entity, Client = session.Client };
                expired.JobsOnly = silentMs <= SessionTimeoutMs;
                changes.Add(new Change { HandlesExpired = expired });
            }
        }

        return changes;
    }

    /// <summary>
    /// Bounds the reply to a command for many volumes. Only the first can be opened by it, and so needs its ancestors.
    /// </summary>
    private static IEnumerable<VolumeDescription> LimitReply(IEnumerable<VolumeDescription> descriptions)
    {
        long bytes = 0;
        HashSet<VolumeKey> seen = [];
        foreach (VolumeDescription description in descriptions)
        {
            VolumeRefusedException.ThrowIf(
                seen.Add(new VolumeKey(description.Pool, description.Record.Id))
                    ? null
                    : $"volume '{description.Record.Name}' is specified more than once"
            );
            VolumeRefusedException.ThrowIf(
                bytes > MaxReplyBytes ? "the descriptions of these volumes are too large for one reply" : null,
                ErrorCode.LimitExceeded
            );
            if (bytes > 0)
            {
                description.Ancestors.Clear();
            }

            bytes += description.CalculateSize();
            yield return description;
        }
    }

    private VolumeReply AnswerHeartbeat(CatalogView view, VolumeCommand command, long nowMs)
    {
        VolumeSession session = new(view.Entity, command.Client.Id);
        VolumeReply reply = new() { VerifiedEpoch = view.Map.Epoch.Value };
        Dictionary<VolumeKey, string> waits = [];
        long bytes = 0;
        foreach (HandleReport report in command.Heartbeat.Handles.Where(static h => h.Volume is not null))
        {
            VolumeKey key = new(report.Volume.Pool, report.Volume.Id);
            key = report.Snapshot == 0 ? view.Catalog.Follow(key) : key;
            CatalogVolume? volume = view.Catalog.Find(key);
            bool isRegistered =
                volume?.LiveHandles.Any(h => h.Number == report.Number && VolumeSession.Of(h) == session) == true;
            VolumeMovePace? pace = report.Snapshot == 0 ? volume?.Pace : null;
            HandleStatus? status =
                view.Map.Pools.ContainsKey(key.Pool)
                && view.Catalog.Pools.GetValueOrDefault(key.Pool) is not { IsLoaded: true }
                    ? new() { Unknown = true }
                : !isRegistered
                && view.Map.Pools.ContainsKey(key.Pool)
                && !view.Allows(VolumeAccess.Read, key.Pool, key.Id)
                && view.FindPublication(volume) is null
                    ? view.IsVolumeHost ? new() { Invalid = $"the volume is no longer published to {view.Entity}" }
                        : new() { Unknown = true }
                : view.GetInvalidationReason(volume, report.Snapshot, report.OpenedVersion, command.Client.Host)
                    is { } reason
                    ? new() { Invalid = reason }
                : pace is { Paused: true } ? new() { Unknown = true }
                : key.Id == report.Volume.Id && !isRegistered ? new() { Unregistered = true }
                : volume!.Record.Version == report.KnownVersion && pace is null ? null
                : bytes >= MaxHeartbeatBytes ? new() { Unknown = true } // The next heartbeat asks again.
                : key.Id == report.Volume.Id ? new() { Record = volume.Record, Pace = pace }
                : new()
                {
                    Moved = new() { Pool = key.Pool, Record = volume.Record },
                    Pace = pace,
                };
            bytes += (status?.Record ?? status?.Moved?.Record)?.CalculateSize() ?? 0;
            status?.Number = report.Number;
            reply.Handles.AddRange(status is null ? [] : [status]);
            if (isRegistered && !command.Heartbeat.Confirm)
            {
                _loads.Record(key, session, report.Number, report.Load, nowMs);
            }

            if (isRegistered && report.WaitReason.Length > 0)
            {
                waits[key] = string.Concat(
                    report.WaitReason.Where(static c => !char.IsControl(c)).Take(MaxReasonLength)
                );
            }
        }

        if (!command.Heartbeat.Confirm && view.Catalog.Sessions.TryGetValue(session, out var volumes))
        {
            _sessions[session] = (nowMs, waits);
            HashSet<ulong> reported = [.. command.Heartbeat.Handles.Select(static h => h.Number)];
            reply.Handles.AddRange(
                from key in volumes
                from handle in view.Catalog.Find(key)!.LiveHandles
                where VolumeSession.Of(handle) == session && !reported.Contains(handle.Number)
                select new HandleStatus
                {
                    Number = handle.Number,
                    Stray = new VolumeTarget { Pool = key.Pool, Id = key.Id },
                }
            );
        }

        return reply;
    }

    private VolumeReply List(CatalogView view, long poolId, VolumeList list)
    {
        PoolCatalog pool = view.GetPool(poolId);
        if (!view.HasAnyAccess(poolId))
        {
            view.Require(VolumeAccess.Read, poolId, null, "list volumes");
        }

        int bytes = 0;
        List<VolumeDescription> page = [];
        bool IsWanted(SnapshotRecord s) =>
            s.Name.Length > 0 && (list.SnapshotName.Length == 0 || s.Name == list.SnapshotName);
        bool IsListed(CatalogVolume v) =>
            list.HasSnapshotName
                ? !v.Snapshots.IsEmpty
                    && v.Record is { Trash: null } or { IsKeptForSnapshots: true }
                    && v.Snapshots.Values.Any(IsWanted)
                : (v.Record.Trash is not null) == list.Trash;
        foreach (
            CatalogVolume listed in pool
                .Volumes.Values.Where(v => string.CompareOrdinal(v.Record.Id, list.AfterId) > 0 && IsListed(v))
                .Where(v => view.Allows(VolumeAccess.Read, poolId, v.Record.Id))
                .TakeWhile(_ => bytes < PageBytes)
        )
        {
            page.Add(Describe(view, listed, list.HasSnapshotName ? IsWanted : null));
            bytes += page[^1].CalculateSize();
        }

        IEnumerable<VolumeDescription> purging =
            from state in list is { Trash: true, AfterId.Length: 0 } ? view.Map.Namespaces.Values : []
            where
                state.Id.Pool == poolId
                && state.Removal is { Label.Length: > 0 }
                && VolumeNamespace.IsVolume(state.Id.Name)
            let id = VolumeKey.FromNamespace(state.Id)!.Value.Id
            where view.Allows(VolumeAccess.Read, poolId, id)
            let trash = new VolumeTrashInfo { RemovedUnixMs = state.Removal!.TrashedUnixMs }
            let volume = new VolumeRecord
            {
                Id = id,
                Name = state.Removal!.Label,
                Trash = trash,
            }
            select new VolumeDescription
            {
                Pool = poolId,
                Purging = true,
                Record = volume,
            };
        return new VolumeReply { Volumes = { page, purging }, NextId = bytes >= PageBytes ? page[^1].Record.Id : "" };
    }

    private VolumeDescription Describe(
        CatalogView view,
        CatalogVolume volume,
        Func<SnapshotRecord, bool>? includeSnapshot
    )
    {
        VolumeDescription description = view.Describe(volume, includeSnapshot);
        description.Purging = view.Catalog.Moves.ContainsKey(volume.Key);
        description.WaitReason = volume
            .LiveHandles.Select(h =>
                _sessions.GetValueOrDefault(VolumeSession.Of(h)).Waits?.GetValueOrDefault(volume.Key)
            )
            .FirstOrDefault(static reason => reason is not null)
            ?? "";
        return description;
    }
}
