using System.Globalization;
using Cairn.Maps.Namespaces;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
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

    public List<GuestHost> Hosts { get; } = [];

    /// <summary>The files that have been exported.</summary>
    public List<ImageFile> Files { get; } = [];

    public bool IsOver => Cluster.Events.NowUs >= UntilUs;

    public static string GetHostName(int number) => string.Create(CultureInfo.InvariantCulture, $"host-{number}");

    public Task<VolumePool> OpenPoolAsync(ClientProcess process, long pool) =>
        VolumePool.OpenAsync(process.Client, Cluster.Monitor.Map.Pools[pool].Name);

    /// <summary>Picks a volume that has not been removed, and prefers the newer ones, which are often clones.</summary>
    public VolumeHistory? PickVolume(SeededRandom random) =>
        Model.Volumes.FindAll(static v => !v.IsRemoved) is [_, ..] live
            ? live[random.NextBool(0.25) ? ^1 : random.NextBelow(live.Count)]
            : null;

    /// <summary>Returns the snapshots that exist, oldest first, except for the temporary ones.</summary>
    public List<SnapshotModel> GetSnapshots(VolumeHistory volume) =>
        volume.Snapshots.FindAll(s =>
            Cluster.Monitor.Map.GetSnapshots(volume.Pool, VolumeNamespace.GetName(volume.Id)).Contains(s.Id)
            && (s.IsPermanent || !volume.Handles.Exists(h => h.OwnsSnapshot && h.Snapshot == s))
        );

    /// <returns>The name or ID of a snapshot, or null if there is none.</returns>
    public string? PickSnapshot(SeededRandom random, VolumeHistory volume) =>
        GetSnapshots(volume) is [_, ..] all && random.Pick(all) is var snapshot
            ? snapshot.Name.Length > 0
                ? snapshot.Name
                : snapshot.Id.ToString(CultureInfo.InvariantCulture)
            : null;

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
        bool isLong = UntilUs - Cluster.Events.NowUs > LongFreezeUs && random.NextBool(0.5);
        long lengthUs = isLong
            ? random.NextInRange(LongFreezeUs, UntilUs - Cluster.Events.NowUs)
            : random.NextInRange(100_000, random.NextBool(0.5) ? 3_000_000 : 14_000_000);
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
}
