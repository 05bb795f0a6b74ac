using Cairn.Client;
using Cairn.Volumes;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Determines which clients may write. Opening a volume does not acquire its lock; a new client's first write does.
/// However, a client that reconnects after it hung or lost this server for a while must not reclaim the lock from a
/// newer writer, because its view of the volume is stale.
/// </summary>
/// <remarks>
/// The monitors record whether a writer on another endpoint has intervened (<see cref="IsStale"/>). They cannot
/// distinguish the writers of one endpoint, so a new one is admitted only after every local client that it displaces
/// has been recorded as displaced.
/// </remarks>
/// <param name="endpointId">
/// The identifier of the endpoint at which clients reach this server and reached its predecessor. See
/// <see cref="NamespaceLockOwner.Endpoint"/>.
/// </param>
internal sealed class WriterAdmissionPolicy(string endpointId, LocalWriterRegistry writers)
{
    private const string DisplacedReason =
        "the lock on the volume was taken over or broken after this client opened it; restart this client";

    private readonly Lock _lock = new();
    private readonly HashSet<VolumeClient> _clients = [];
    private readonly HashSet<VolumeClient> _admitted = [];
    private readonly List<ReconnectRegistry> _registries = [];

    /// <summary>
    /// The processes that had a volume open when its lock was lost, and whose connection has since ended without a
    /// clean disconnect. Each is identified by the volume ID and its own start time.
    /// </summary>
    private readonly HashSet<((long, string) Volume, TimeSpan Start)> _staleProcesses = [];

    /// <summary>
    /// Whether the lock's state shows that another writer may have intervened since a client of an endpoint last wrote.
    /// </summary>
    public static bool IsStale(ClientRole role, string endpoint, NamespaceLock state) =>
        role switch
        {
            ClientRole.Reader => false,
            ClientRole.Displaced => true,
            _ when state.TakenOverEndpoints.Contains(endpoint) => true,

            // The absence of a takeover is not enough for a known writer, because breaking a lock erases that record.
            _ => role == ClientRole.Writer
                && !state.Owners.Any(o => o.Endpoint == endpoint)
                && !state.ResumableEndpoints.Contains(endpoint),
        };

    /// <summary>Loads the record of the clients of a Unix socket, and takes them into account from now on.</summary>
    public ReconnectRegistry OpenRegistry(string socketPath, ILogger logger)
    {
        ReconnectRegistry registry = new(socketPath, endpointId, logger);
        lock (_lock)
        {
            _registries.Add(registry);
        }

        return registry;
    }

    /// <summary>Registers a client of a volume. Pass the result to <see cref="Unregister"/> when it is done.</summary>
    /// <param name="findStartTime">Returns the start time of the client's process, or null if it is unknown.</param>
    /// <param name="peer">The process of a local client, or the entity and the address of a TCP client.</param>
    public VolumeClient Register(Volume volume, Func<TimeSpan?> findStartTime, string peer = "")
    {
        VolumeClient client = new(volume, findStartTime, peer);
        lock (_lock)
        {
            _clients.Add(client);
        }

        return client;
    }

    /// <summary>Acquires the volume's lock for a client. Await this before the client's first write.</summary>
    /// <exception cref="VolumeLockException">The client is not allowed to write.</exception>
    public async Task AdmitAsync(VolumeClient client)
    {
        // Registering the client keeps this host's block devices from writing to the volume, and fails if one does.
        if (!writers.TryAddClient(client))
        {
            throw new VolumeLockException(
                $"volume {client.Volume.Info} is attached to this host; run 'cairn volume detach' first",
                code: ErrorCode.VolumeAttached
            );
        }

        try
        {
            // The callback refuses this client if another writer may have changed the volume since it cached its data.
            // Otherwise it bars the other clients whose caches are stale from writing.
            await client.Volume.AcquireLockAsync(state => RefuseOrDisplaceOthers(client, state)).ConfigureAwait(false);
        }
        catch (VolumeLockException e) when (IsFormerWriterFenced(client, e))
        {
            // The client wrote earlier and has lost the lock since. Its cache may be stale, so it may not write again.
            client.AdvanceRole(ClientRole.Displaced);
            throw;
        }
        catch (VolumeException e) when (IsLockedByThisProcess(e))
        {
            throw CreateModeConflictError(client.Volume, e);
        }

        RecordAsWriter(client);
    }

    /// <summary>
    /// Call this before a new writer acquires the lock, which erases what the monitors know about its former writers.
    /// </summary>
    public void DisplaceStaleClients(Volume volume, NamespaceLock state) =>
        Displace(volume, b => IsStale(b.Role, endpointId, state));

    /// <summary>Call this before a new writer's first write.</summary>
    public void DisplaceAbsentWriters(Volume volume) =>
        Displace(volume, b => IsAbsentWriter(b) && !(b.IsShared && volume.IsShared));

    /// <summary>Whether a local process that has written to the volume may still write again.</summary>
    public bool HasRecordedWriter(Volume volume)
    {
        lock (_lock)
        {
            return _registries.Any(r =>
                r.FindClients(volume.Info.Identity).Any(b => b.Role == ClientRole.Writer && b.Process.IsRunning)
            );
        }
    }

    /// <summary>
    /// Removes a client whose connection has ended. If it was displaced (the lock was lost while it had the volume
    /// open) and did not disconnect cleanly, its process is remembered as stale, so that it cannot write again after it
    /// reconnects. A process is identified by its start time.
    /// </summary>
    /// <param name="disconnectedCleanly">
    /// Whether the client disconnected cleanly, in which case it opens the volume from scratch if it returns.
    /// </param>
    public void Unregister(VolumeClient client, bool disconnectedCleanly)
    {
        writers.RemoveClient(client);
        (long Pool, string Id) volume = client.VolumeId;
        bool isDisplaced = client.IsDisplaced;

        // Identifying the process is expensive, and is needed only if it may have to be added to or removed from the
        // stale ones.
        bool needsProcess = isDisplaced || FindStaleProcesses(volume).Length > 0;
        TimeSpan? processStart = needsProcess ? client.StartTime : null;
        lock (_lock)
        {
            _clients.Remove(client);
            _admitted.Remove(client);

            // Either the stale processes need no change, or the client's process could not be identified.
            if (processStart is null)
            {
                return;
            }

            if (disconnectedCleanly)
            {
                _staleProcesses.Remove((volume, processStart.Value));
            }
            else if (isDisplaced)
            {
                _staleProcesses.Add((volume, processStart.Value));
            }
        }
    }

    /// <summary>Whether a client that has written before was refused because it has lost the lock since.</summary>
    private static bool IsFormerWriterFenced(VolumeClient client, VolumeLockException error) =>
        error.Reason == ErrorCode.VolumeFenced && client.Role == ClientRole.Writer;

    /// <summary>
    /// Whether another open instance of the volume in this process has the lock. The monitors' refusal has the same
    /// code, but is a <see cref="VolumeLockException"/>.
    /// </summary>
    private static bool IsLockedByThisProcess(VolumeException error) =>
        error.Reason == ErrorCode.VolumeInUse && error is not VolumeLockException;

    /// <summary>Clients of the same mode use the same instance, so the one with the lock has the other mode.</summary>
    private static VolumeLockException CreateModeConflictError(Volume volume, VolumeException cause)
    {
        string otherMode = volume.IsShared ? "exclusive" : "shared";
        return new VolumeLockException(
            $"volume {volume.Info} is already locked by this server in {otherMode} mode",
            cause,
            cause.Reason
        );
    }

    /// <summary>
    /// Records a client as a writer, after this server has acquired the volume's lock. Earlier writers that have not
    /// reconnected yet (absent writers) are usually displaced by it, which means that they may not write again.
    /// </summary>
    /// <exception cref="VolumeLockException">The client was displaced, or another one holds a strict lock.</exception>
    private void RecordAsWriter(VolumeClient client)
    {
        lock (_lock)
        {
            if (client.Role == ClientRole.Displaced)
            {
                throw new VolumeLockException(DisplacedReason);
            }

            bool allowsOnlyOneWriter = client.Volume is { Info.HasStrictLock: true, IsShared: false };
            if (allowsOnlyOneWriter)
            {
                RequireNoRivalWriter(client);
            }

            // This set holds the connected writers, so that they count as rivals for a strict lock and not as absent.
            _admitted.Add(client);

            // A new writer displaces the absent ones. A client that reconnects after a restart already has the Writer
            // role, and spares those that wrote alongside it, unless the volume allows only one writer.
            bool isFirstWrite = client.Role != ClientRole.Writer;
            if (isFirstWrite || allowsOnlyOneWriter)
            {
                DisplaceAbsentWriters(client.Volume);
            }

            client.AdvanceRole(ClientRole.Writer);
        }
    }

    /// <summary>
    /// Enforces a strict lock among the clients of this server, which the monitors see as one writer. The caller holds
    /// <see cref="_lock"/>.
    /// </summary>
    private void RequireNoRivalWriter(VolumeClient client)
    {
        if (_admitted.Any(other => IsRivalWriter(other, client)))
        {
            throw new VolumeLockException(
                $"volume {client.Volume.Info} has a strict lock, which is held by another client of this server",
                code: ErrorCode.VolumeInUse
            );
        }
    }

    /// <summary>
    /// Whether an admitted writer is another client of the same volume. The proxy of a process that has exited is not.
    /// </summary>
    private static bool IsRivalWriter(VolumeClient admitted, VolumeClient client) =>
        admitted.Volume == client.Volume
        && admitted.Identity != client.Identity
        && admitted is not { IsProxy: true, Record.Binding.Process.IsRunning: false };

    /// <summary>
    /// Returns why a client must not acquire the lock, which is the case if it is stale: another writer may have
    /// changed the volume since it cached its data. Otherwise this bars the stale clients from writing, and returns
    /// null.
    /// </summary>
    private string? RefuseOrDisplaceOthers(VolumeClient client, NamespaceLock state)
    {
        string? refusal = GetStaleCacheReason(client, state);
        if (refusal is null)
        {
            DisplaceStaleClients(client.Volume, state);
        }

        return refusal;
    }

    /// <summary>Returns why the data that a client has cached may be stale, or null if it is current.</summary>
    private string? GetStaleCacheReason(VolumeClient client, NamespaceLock state)
    {
        if (HadVolumeOpenWhenLockWasLost(client))
        {
            return DisplacedReason;
        }

        // The lock's state shows whether another writer took over from this server, not whether this client was
        // affected.
        ClientRole role = client.Role;
        bool mayHaveMissedAnotherWriter = IsStale(role, endpointId, state);
        if (!mayHaveMissedAnotherWriter)
        {
            return null;
        }

        bool isKnownToHaveUsedVolume = role != ClientRole.Unknown;
        if (isKnownToHaveUsedVolume)
        {
            return DisplacedReason;
        }

        // The Unknown role means that the client may have written through an earlier server that kept no record of it.
        // That is impossible if its process started after this server.
        if (StartedAfterThisServer(client))
        {
            return null;
        }

        return "another client has written to the volume, so this client's cached data may be stale; "
            + "restart this client, and if the error persists, run 'cairn volume break-lock'";
    }

    /// <summary>Whether the client's process had the volume open when its lock was lost.</summary>
    private bool HadVolumeOpenWhenLockWasLost(VolumeClient client)
    {
        TimeSpan[] staleStartTimes = FindStaleProcesses(client.VolumeId);
        return staleStartTimes.Length > 0 && client.StartTime is { } start && staleStartTimes.Contains(start);
    }

    private static bool StartedAfterThisServer(VolumeClient client) => client.StartTime > ClientProcess.OwnStartTime;

    private bool IsAbsentWriter(ExportBinding binding) =>
        binding.Role == ClientRole.Writer
        && !_admitted.Any(c =>
            c.VolumeId == (binding.Pool, binding.Id) && c.Record?.Binding.Process == binding.Process
        );

    private void Displace(Volume volume, Func<ExportBinding, bool> predicate)
    {
        lock (_lock)
        {
            foreach (ReconnectRegistry registry in _registries)
            {
                foreach (ExportBinding binding in registry.FindClients(volume.Info.Identity).Where(predicate))
                {
                    registry.AdvanceRole(binding, ClientRole.Displaced);
                }
            }
        }
    }

    /// <summary>
    /// Returns the start times of the processes that had this volume open when its lock was lost and have not
    /// disconnected cleanly.
    /// </summary>
    private TimeSpan[] FindStaleProcesses((long, string) volume)
    {
        VolumeClient[] connected;
        TimeSpan[] disconnected;
        lock (_lock)
        {
            connected = [.. _clients.Where(c => c.VolumeId == volume && c.IsDisplaced)];
            disconnected = [.. _staleProcesses.Where(o => o.Volume == volume).Select(static o => o.Start)];
        }

        return [.. disconnected, .. connected.Select(static c => c.StartTime).OfType<TimeSpan>()];
    }
}
