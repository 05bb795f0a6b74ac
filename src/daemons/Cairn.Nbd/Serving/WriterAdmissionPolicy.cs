using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Determines which clients may write. Opening a volume does not acquire its lock; a new client's first write does. However, a client that
/// reconnects after it hung or lost this server for a while must not reclaim the lock from a newer writer, because its view of the volume
/// is stale.
/// </summary>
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

    /// <summary>
    /// The processes that had a volume open when its lock was lost, and whose connection has since ended without a clean disconnect. Each
    /// is identified by the volume ID and its own start time.
    /// </summary>
    private readonly HashSet<((long, string) Volume, TimeSpan Start)> _stale = [];

    public string EndpointId => endpointId;

    /// <summary>
    /// Raised with the volume's ID before a new client acquires a lock that an earlier server lost. That erases the monitors' record of the
    /// takeover, although the clients of that server must still not write.
    /// </summary>
    public event Action<(long Pool, string Id)>? ForgettingTakeover;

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

    /// <summary>Acquires the lock for a client. Await this before the client's first write.</summary>
    /// <param name="role">What is known about the client's use of earlier servers.</param>
    /// <exception cref="VolumeLockException">The client is not allowed to write.</exception>
    public async Task AdmitAsync(VolumeClient client, ClientRole role = ClientRole.Unknown)
    {
        if (!writers.TryAddClient(client))
        {
            throw new VolumeLockException(
                $"volume {client.Volume.Info} is attached to this host; run 'cairn volume detach' first", code: ErrorCode.VolumeAttached);
        }

        await client.Volume.AcquireLockAsync(state => GetRefusalReason(client, role, state)).ConfigureAwait(false);
        lock (_lock)
        {
            // To the monitors, all clients of this server are one writer.
            if (client.Volume is { Info.HasStrictLock: true, IsShared: false }
                && _admitted.Any(other => other.Volume == client.Volume && other.Identity != client.Identity
                    && other.Proxied is not { IsRunning: false }))
            {
                throw new VolumeLockException(
                    $"volume {client.Volume.Info} has a strict lock, which is held by another client of this server",
                    code: ErrorCode.VolumeInUse);
            }

            _admitted.Add(client);
        }
    }

    /// <param name="disconnectedCleanly">
    /// Whether the client disconnected cleanly, in which case it opens the volume from scratch if it returns.
    /// </param>
    public void Unregister(VolumeClient client, bool disconnectedCleanly)
    {
        writers.RemoveClient(client);
        (long, string) volume = client.VolumeId;
        bool isStale = client.IsDisplaced;
        // There is almost never anything to add or remove, and then the process need not be identified.
        TimeSpan? start = isStale || FindStaleProcesses(volume).Length > 0 ? client.StartTime : null;
        lock (_lock)
        {
            _clients.Remove(client);
            _admitted.Remove(client);
            if (start is { } startTime && disconnectedCleanly)
            {
                _stale.Remove((volume, startTime));
            }
            else if (start is { } process && isStale)
            {
                _stale.Add((volume, process));
            }
        }
    }

    private string? GetRefusalReason(VolumeClient client, ClientRole role, NamespaceLock state)
    {
        // The absence of a takeover is not enough for a known writer, because breaking a lock erases that record.
        bool isLockIntact = state.Owners.Any(o => o.Endpoint == endpointId) || state.ResumableEndpoints.Contains(endpointId);
        TimeSpan[] stale = FindStaleProcesses(client.VolumeId);
        if (role == ClientRole.Displaced || (role == ClientRole.Writer && !client.Volume.IsShared && !isLockIntact)
            || (stale.Length > 0 && client.StartTime is { } start && stale.Contains(start)))
        {
            return DisplacedReason;
        }

        if (!state.TakenOverEndpoints.Contains(endpointId))
        {
            return null;
        }

        if (role == ClientRole.Reader || client.StartTime > ClientProcess.OwnStartTime)
        {
            ForgettingTakeover?.Invoke(client.VolumeId);
            return null;
        }

        // A client that is older than this server may have had the volume open through the previous server.
        return "another client has written to the volume, so this client's cached data may be stale; restart this client, "
            + "and if the error persists, run 'cairn volume break-lock'";
    }

    /// <summary>
    /// Returns the start times of the processes that had this volume open when its lock was lost and have not disconnected cleanly.
    /// </summary>
    private TimeSpan[] FindStaleProcesses((long, string) volume)
    {
        VolumeClient[] connected;
        TimeSpan[] disconnected;
        lock (_lock)
        {
            connected = [.. _clients.Where(c => c.VolumeId == volume && c.IsDisplaced)];
            disconnected = [.. _stale.Where(o => o.Volume == volume).Select(static o => o.Start)];
        }

        return [.. disconnected, .. connected.Select(static c => c.StartTime).OfType<TimeSpan>()];
    }
}
