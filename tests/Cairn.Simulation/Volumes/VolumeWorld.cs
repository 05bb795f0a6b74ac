using System.Globalization;
using Cairn.Maps.Namespaces;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Runners;
using Cairn.Volumes;

namespace Cairn.Simulation.Volumes;

/// <summary>What the hosts and administrators of a volume workload share.</summary>
/// <param name="UntilUs">The time after which no new command or operation starts.</param>
/// <param name="HasServers">
/// Whether writers have the endpoint of a server and resume after it has been restarted, may be shared, and meet strict
/// locks.
/// </param>
internal sealed record VolumeWorld(SimCluster Cluster, long UntilUs, bool HasFullDisks, bool HasServers)
{
    /// <summary>Longer than the monitors keep the handles of a silent process.</summary>
    private const long LongFreezeUs = 43_000_000;

    public CatalogModel Model { get; } = new(Cluster);

    /// <summary>The workload sets this when it starts.</summary>
    public OperationWorld LongOperations { get; set; } = null!;

    public List<GuestHost> Hosts { get; } = [];

    /// <summary>The files that have been exported.</summary>
    public List<ImageFile> Files { get; } = [];

    public bool IsOver => Cluster.Events.NowUs >= UntilUs;

    public static string GetHostName(int number) => string.Create(CultureInfo.InvariantCulture, $"host-{number}");

    public Task<VolumePool> OpenPoolAsync(ClientProcess process, long pool) =>
        VolumePool.OpenAsync(process.Client, Cluster.Monitor.Map.Pools[pool].Name);

    /// <summary>Picks a volume that has not been removed, and prefers the newer ones, which are often clones.</summary>
    public VolumeHistory? PickVolume(SeededRandom random)
    {
        List<VolumeHistory> live = Model.Volumes.FindAll(static v => !v.IsRemoved);
        if (live.Count == 0)
        {
            return null;
        }

        return random.NextBool(0.25) ? live[^1] : random.Pick(live);
    }

    /// <summary>Returns the snapshots that exist, oldest first, except for the temporary ones.</summary>
    public List<SnapshotModel> GetSnapshots(VolumeHistory volume)
    {
        return volume.Snapshots.FindAll(snapshot => Exists(snapshot) && !IsTemporary(snapshot));

        bool Exists(SnapshotModel snapshot) =>
            Cluster.Monitor.Map.GetSnapshots(volume.Pool, VolumeNamespace.GetName(volume.Id)).Contains(snapshot.Id);

        bool IsTemporary(SnapshotModel snapshot) =>
            !snapshot.IsPermanent && volume.Handles.Exists(h => h.OwnsSnapshot && h.Snapshot == snapshot);
    }

    /// <returns>The name or ID of a snapshot, or null if there is none.</returns>
    public string? PickSnapshot(SeededRandom random, VolumeHistory volume)
    {
        List<SnapshotModel> snapshots = GetSnapshots(volume);
        if (snapshots.Count == 0)
        {
            return null;
        }

        SnapshotModel snapshot = random.Pick(snapshots);
        return snapshot.Name.Length > 0 ? snapshot.Name : snapshot.Id.ToString(CultureInfo.InvariantCulture);
    }

    /// <summary>Waits for a volume or snapshot to open, reads and checks all its blocks, and closes it.</summary>
    /// <returns>The tags, or null if the read has failed.</returns>
    public async Task<long[]?> ReadAndCloseAsync(ClientProcess process, Task<Volume> opening)
    {
        Volume opened = await opening;
        CheckedVolume volume = new(Cluster, Model, process, opened);
        long[]? tags = await volume.ReadAsync(0, volume.Size);
        await volume.CloseAsync();
        return tags;
    }

    /// <inheritdoc cref="GuestHost.Provoke"/>
    public void ProvokeGuests(VolumeHistory changed)
    {
        foreach (GuestHost host in Hosts)
        {
            host.Provoke(changed);
        }
    }

    public void Kill(ClientProcess process)
    {
        Cluster.Trace($"client.{process.Number}: killed");
        Cluster.Coverage.Count("fault", "volume client killed");
        process.Kill();
    }

    /// <summary>
    /// Freezes a process briefly, for longer than a lease and a job last, or for longer than a handle lasts.
    /// </summary>
    public void Freeze(ClientProcess process, SeededRandom random, Action? onThawed = null)
    {
        long remainingUs = UntilUs - Cluster.Events.NowUs;
        bool isLong = remainingUs > LongFreezeUs && random.NextBool(0.5);
        long lengthUs = isLong ? random.NextInRange(LongFreezeUs, remainingUs) : PickBriefFreezeUs(random);
        Cluster.Trace($"client.{process.Number}: frozen for {lengthUs / 1000} ms");
        Cluster.Coverage.Count(
            "fault",
            isLong ? "volume client frozen until its handles expire" : "volume client frozen briefly"
        );

        process.Freeze();
        Cluster.Events.Schedule(lengthUs, () =>
        {
            Cluster.Trace($"client.{process.Number}: thawed");
            process.Thaw();
            onThawed?.Invoke();
        });
    }

    private static long PickBriefFreezeUs(SeededRandom random)
    {
        long maxUs = random.NextBool(0.5) ? 3_000_000 : 14_000_000;
        return random.NextInRange(100_000, maxUs);
    }
}
