using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Attachments;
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
    /// A page of a listing ends once it reaches this size. Labels and ancestors can make a single entry very large.
    /// </summary>
    private const int PageBytes = 256 << 10;

    private readonly VolumeSessionTracker _sessions = new();
    private readonly VolumeLoadTracker _loads = new();
    private readonly VolumeHeartbeatHandler _heartbeats;

    public VolumeService() => _heartbeats = new VolumeHeartbeatHandler(_sessions, _loads);

    /// <summary>Whether the leader answers the command by itself.</summary>
    public static bool IsQuery(VolumeCommand command) =>
        command.List is not null
        || command.Describe is not null
        || command.Heartbeat is not null
        || command.FindGuests is not null;

    /// <returns>The refusal, or null if the client's map is part of these monitors' history.</returns>
    public static CommandResult? CheckHistory(MonitorState state, VolumeCommand command)
    {
        if (IsInHistory(state, command.KnownEpoch, command.KnownDigest))
        {
            return null;
        }

        string message =
            $"this client's map (epoch {command.KnownEpoch}) is missing from the monitors' map history; "
            + "run 'cairn health'";
        return ChangeResult.Refused(ErrorCode.HistoryDiverged, message).ToWire();
    }

    /// <summary>
    /// Returns the result of a command with the descriptions of its volumes added, as far as the caller may read them.
    /// The session table does not store descriptions.
    /// </summary>
    public static CommandResult Complete(MonitorState state, string entity, VolumeCommand command, CommandResult result)
    {
        VolumeReply? reply = result.Volume;
        if (result.Status != CommandStatus.Ok || reply is null)
        {
            return result;
        }

        CatalogView view = new(state.Map!, state.Volumes, entity);
        CommandResult completed = result.Clone();
        long bytes = 0;
        foreach (VolumeKey key in GetVolumesToDescribe(command, reply))
        {
            // A retried command gets a stored result, which is found by session and sequence number alone. A caller
            // could reuse those with other targets, so access is checked again.
            CatalogVolume? volume = state.Volumes.Find(key);
            if (volume is null || !CanRead(view, volume))
            {
                continue;
            }

            VolumeDescription description = DescribeForReply(view, volume, command, reply);
            completed.Volume.Volumes.Add(description);
            bytes += description.CalculateSize();
            if (bytes >= MaxReplyBytes)
            {
                break;
            }
        }

        return completed;
    }

    /// <summary>Answers a command for which <see cref="IsQuery"/> is true.</summary>
    public CommandResult Answer(MonitorState state, string entity, VolumeCommand command, long nowMs)
    {
        ChangeResult result;
        try
        {
            VolumeRefusedException.ThrowIf(VolumeCommandHandler.Validate(command));
            CatalogView view = new(state.Map!, state.Volumes, entity);
            VolumeReply reply = command.ActionCase switch
            {
                VolumeCommand.ActionOneofCase.Heartbeat => _heartbeats.Answer(view, command, nowMs),
                VolumeCommand.ActionOneofCase.List => List(view, command.Volumes[0].Pool, command.List),
                VolumeCommand.ActionOneofCase.FindGuests => GuestFinder.Find(view, command.FindGuests),
                _ => DescribeTargets(view, command),
            };
            result = ChangeResult.Ok() with { Volume = reply };
        }
        catch (VolumeRefusedException refused)
        {
            result = refused.Result;
        }

        return (result with { Epoch = state.Epoch.Value }).ToWire();
    }

    /// <summary>
    /// Records a heartbeat that was rejected, for example because its key was revoked. It still proves that the process
    /// is alive, so its handles are kept, and the rejection is recorded as the reason why its I/O waits.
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
        if (!state.Volumes.Sessions.TryGetValue(session, out var volumes))
        {
            return;
        }

        // The administrator exists even without an entry in the map.
        bool clientExists = entity == ClientCaps.Administrator || state.Map!.Auth.ContainsKey(entity);
        if (clientExists)
        {
            Dictionary<VolumeKey, string> waitReasons = volumes.ToDictionary(static key => key, _ => reason);
            _sessions.RecordHeartbeat(session, waitReasons, nowMs);
        }
    }

    /// <summary>Returns the volumes whose I/O is blocked, with the process and the reason.</summary>
    public IReadOnlyList<(VolumeKey Volume, string Reason)> GetBlockedVolumes() => _sessions.GetBlockedVolumes();

    public IReadOnlyList<VolumeLoadReport> GetLoads(MonitorState state, long nowMs) =>
        _loads.GetReports(new CatalogView(state.Map!, state.Volumes), nowMs);

    /// <summary>Returns the changes that are due. The leader calls this at least once per second.</summary>
    public IReadOnlyList<Change> Evaluate(MonitorState state, long nowMs)
    {
        _loads.RemoveClosed(state.Volumes);

        List<Change> changes = [];
        if (CatalogLoader.CanEnable(state.Map!, state.ActiveFeatureLevel, state.GetOsdRecord))
        {
            changes.Add(new Change { CatalogEnable = new CatalogEnable() });
        }

        foreach (HandlesExpired expired in _sessions.Tick(state.Volumes, nowMs))
        {
            changes.Add(new Change { HandlesExpired = expired });
        }

        return changes;
    }

    /// <summary>Describes a volume with only the snapshot that the reply names, if any.</summary>
    private static VolumeDescription DescribeForReply(
        CatalogView view,
        CatalogVolume volume,
        VolumeCommand command,
        VolumeReply reply
    )
    {
        Func<SnapshotRecord, bool>? includeSnapshot = reply.Snapshot == 0 ? null : s => s.Snapshot == reply.Snapshot;
        VolumeDescription description = view.Describe(volume, includeSnapshot);

        // A group snapshot has checked only that the records fit into a reply, so the larger parts are left out. Only a
        // replayed command ID can then reach the limit.
        if (command.SnapshotCommit is not null)
        {
            description.Ancestors.Clear();
            description.Attachments.Clear();
        }

        return description;
    }

    /// <summary>Returns all targets of a group snapshot, or else the one volume that the reply names.</summary>
    private static IEnumerable<VolumeKey> GetVolumesToDescribe(VolumeCommand command, VolumeReply reply)
    {
        bool isSnapshotCommit = command.SnapshotCommit is not null;
        return isSnapshotCommit
            ? command.Volumes.Select(static t => new VolumeKey(t.Pool, t.Id)).Distinct()
            : command.Volumes.Take(1).Select(t => new VolumeKey(t.Pool, reply.Id));
    }

    /// <summary>
    /// Whether a client's map may be one of these monitors' maps. A digest of 0 is unknown, and matches any.
    /// </summary>
    private static bool IsInHistory(MonitorState state, uint epoch, ulong digest)
    {
        if (epoch > state.Epoch.Value)
        {
            return false;
        }

        if (digest == 0)
        {
            return true;
        }

        ulong ownDigest = state.Digests.Find(new Maps.Epoch(epoch));
        return ownDigest == 0 || ownDigest == digest;
    }

    private static bool CanRead(CatalogView view, CatalogVolume volume) =>
        view.Allows(VolumeAccess.Read, volume.Pool, volume.Record.Id) || view.FindPublication(volume) is not null;

    /// <summary>Whether a listing asks for this volume.</summary>
    private static bool IsListed(CatalogVolume volume, VolumeList list)
    {
        bool isInTrash = volume.Record.Trash is not null;
        if (!list.HasSnapshotName)
        {
            return isInTrash == list.Trash;
        }

        if (isInTrash && !volume.Record.IsKeptForSnapshots)
        {
            return false;
        }

        return !volume.Snapshots.IsEmpty && HasListedSnapshot(volume, list);
    }

    private static bool HasListedSnapshot(CatalogVolume volume, VolumeList list) =>
        volume.Snapshots.Values.Any(snapshot => IsListed(snapshot, list));

    /// <summary>
    /// Whether a listing by snapshot name asks for this snapshot. An empty name selects all named snapshots.
    /// </summary>
    private static bool IsListed(SnapshotRecord snapshot, VolumeList list) =>
        snapshot.Name.Length > 0 && (list.SnapshotName.Length == 0 || snapshot.Name == list.SnapshotName);

    /// <summary>
    /// Describes the volumes of a pool that the OSDs are purging, as far as the caller may read them. They have left
    /// the catalog, so only the ID, name and removal time in the map are known.
    /// </summary>
    private static IEnumerable<VolumeDescription> DescribePurging(CatalogView view, long pool)
    {
        foreach (NamespaceState state in view.Map.Namespaces.Values)
        {
            NamespaceTrashInfo? removal = state.Removal;
            if (state.Id.Pool != pool || removal is null || removal.Label.Length == 0)
            {
                continue;
            }

            if (VolumeKey.FromNamespace(state.Id) is not { } key || !view.Allows(VolumeAccess.Read, pool, key.Id))
            {
                continue;
            }

            VolumeRecord record = new()
            {
                Id = key.Id,
                Name = removal.Label,
                Trash = new VolumeTrashInfo { RemovedUnixMs = removal.TrashedUnixMs },
            };
            yield return new VolumeDescription
            {
                Pool = pool,
                Purging = true,
                Record = record,
            };
        }
    }

    /// <summary>Returns one page of the volumes of a pool that the caller may read, in order of ID.</summary>
    private VolumeReply List(CatalogView view, long poolId, VolumeList list)
    {
        PoolCatalog pool = view.GetPool(poolId);

        // A grant for a single volume is enough to get a filtered list. Without any, Require throws the refusal.
        if (!view.HasAnyAccess(poolId))
        {
            view.Require(VolumeAccess.Read, poolId, id: null, "list volumes");
        }

        VolumeReply reply = ListCatalogPage(view, poolId, pool, list);

        // After its time in the trash, a volume leaves the catalog while its data is purged. The first page lists
        // these.
        bool isFirstPage = list.AfterId.Length == 0;
        if (list.Trash && isFirstPage)
        {
            reply.Volumes.AddRange(DescribePurging(view, poolId));
        }

        return reply;
    }

    /// <summary>Describes the readable, matching volumes after the listing's cursor, until the page is full.</summary>
    private VolumeReply ListCatalogPage(CatalogView view, long poolId, PoolCatalog pool, VolumeList list)
    {
        Func<SnapshotRecord, bool>? includeSnapshot = list.HasSnapshotName ? s => IsListed(s, list) : null;
        VolumeReply reply = new();
        int bytes = 0;
        foreach (CatalogVolume volume in pool.Volumes.Values)
        {
            string id = volume.Record.Id;
            bool isOnEarlierPage = string.CompareOrdinal(id, list.AfterId) <= 0;
            if (isOnEarlierPage || !IsListed(volume, list) || !view.Allows(VolumeAccess.Read, poolId, id))
            {
                continue;
            }

            VolumeDescription description = Describe(view, volume, includeSnapshot);
            reply.Volumes.Add(description);
            bytes += description.CalculateSize();
            if (bytes >= PageBytes)
            {
                reply.NextId = id;
                break;
            }
        }

        return reply;
    }

    /// <summary>
    /// Describes the targets of a command, which must be distinct and must not be too many for one reply.
    /// </summary>
    private VolumeReply DescribeTargets(CatalogView view, VolumeCommand command)
    {
        VolumeReply reply = new();
        HashSet<VolumeKey> seen = [];
        long bytes = 0;
        foreach (VolumeTarget target in command.Volumes)
        {
            VolumeDescription description = DescribeTarget(view, target, command.Describe);
            VolumeKey key = new(description.Pool, description.Record.Id);
            if (!seen.Add(key))
            {
                throw new VolumeRefusedException(
                    ErrorCode.InvalidArgument,
                    $"volume '{description.Record.Name}' is specified more than once"
                );
            }

            // Only the earlier descriptions count, so the last one may take the reply over the limit.
            if (bytes > MaxReplyBytes)
            {
                throw new VolumeRefusedException(
                    ErrorCode.LimitExceeded,
                    "the descriptions of these volumes are too large for one reply"
                );
            }

            // Only the first volume can be opened from this reply, so the others do not need their ancestors.
            if (reply.Volumes.Count > 0)
            {
                description.Ancestors.Clear();
            }

            reply.Volumes.Add(description);
            bytes += description.CalculateSize();
        }

        return reply;
    }

    private VolumeDescription DescribeTarget(CatalogView view, VolumeTarget target, VolumeDescribe request)
    {
        if (request.FollowMoves)
        {
            target = view.Follow(target, request.FormerPath);
        }

        CatalogVolume volume = view.Find(
            target,
            VolumeAccess.Read,
            "read this volume",
            orIfPublished: !request.Snapshots,
            orIfKept: request.Snapshots
        );
        return Describe(view, volume, request.Snapshots ? VolumeSnapshotHandler.IsVisible : null);
    }

    /// <summary>Describes a volume, including why its I/O is blocked, which only the leader knows.</summary>
    private VolumeDescription Describe(
        CatalogView view,
        CatalogVolume volume,
        Func<SnapshotRecord, bool>? includeSnapshot
    )
    {
        VolumeDescription description = view.Describe(volume, includeSnapshot);

        // The remains of a moved volume cannot be restored from the trash.
        description.Purging = view.Catalog.Moves.ContainsKey(volume.Key);
        description.WaitReason = _sessions.GetWaitReason(volume);
        return description;
    }
}
