using Cairn.Client;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Volumes;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Runners;
using Cairn.Simulation.Volumes;
using Cairn.Volumes;

namespace Cairn.Simulation.Attachments;

/// <summary>
/// What the guests and administrators of an attachment workload share. There is one disk. Its local copy moves between
/// two pools, and a third pool stands for the cluster to which it is mirrored.
/// </summary>
/// <param name="UntilUs">The time after which no new command or operation starts.</param>
internal sealed record AttachmentWorld(SimCluster Cluster, DiskHistory History, long UntilUs)
{
    public const string Disk = "disk";

    /// <summary>The name that the local copy has for a while if it is renamed.</summary>
    public const string OtherName = "renamed";

    public const string FirstPool = "sim";
    public const string SecondPool = "second";
    public const string RemotePool = "remote";
    public const string Mirror = "mirror";

    public const int InitialSize = Blocks.Max * Blocks.Bytes;

    /// <summary>The node to which the disk is only ever published for reading.</summary>
    public const string ReadOnlyNode = "client.node2";

    /// <summary>The hosts that can use the disk only while it is published to them.</summary>
    public static readonly string[] Nodes = ["client.node0", "client.node1", ReadOnlyNode];

    /// <summary>The commands that may take the disk from its guests.</summary>
    public List<CallInterval> Evictions { get; } = [];

    /// <summary>The workload sets this when it starts.</summary>
    public OperationWorld LongOperations { get; set; } = null!;

    /// <inheritdoc cref="LongOperations"/>
    public RestoreLog Restores { get; set; } = null!;

    public TakeoverLog Takeovers { get; } = new(Cluster);

    /// <summary>The hosts that run NBD servers.</summary>
    public List<NbdHost> Hosts { get; } = [];

    /// <summary>The processes that have been started to run a command.</summary>
    public List<ClientProcess> Administrators { get; } = [];

    public bool HasStrictLock { get; init; }

    public bool MayHaveBeenPublished { get; set; }

    public bool HaveMonitorsRecovered { get; set; }

    public bool MayHaveBeenDemoted { get; set; }

    /// <summary>Whether a restore or a shrink may have undone increments.</summary>
    public bool MayHaveShrunk { get; set; }

    /// <summary>The commands that add one block to the disk.</summary>
    public List<CallInterval> Increments { get; } = [];

    /// <summary>The times within which the snapshots of the writable copy were taken, by name.</summary>
    public SortedDictionary<string, CallInterval> Snapshots { get; } = new(StringComparer.Ordinal);

    public int Operations { get; set; }

    public long NowUs => Cluster.Events.NowUs;

    public bool IsOver => NowUs >= UntilUs;

    /// <summary>The pool of the copy from which the mirror is synchronized.</summary>
    public string LocalPool => FindCopy(SecondPool) is null ? FirstPool : SecondPool;

    /// <summary>The pool of the copy that guests can write, unless a failover is under way.</summary>
    public string ActivePool
    {
        get
        {
            VolumeMirrorRole? remoteRole = FindCopy(RemotePool)?.Record.Mirror?.Role;
            return remoteRole is null or VolumeMirrorRole.Standby ? LocalPool : RemotePool;
        }
    }

    /// <summary>Looks up the disk in the monitors' catalog, without the delay and the failures of a query.</summary>
    public CatalogVolume? FindCopy(string pool)
    {
        foreach ((long id, PoolCatalog catalog) in Cluster.Monitor.State.Volumes.Pools)
        {
            if (Cluster.Monitor.Map.Pools[id].Name == pool)
            {
                return catalog.Volumes.Values.FirstOrDefault(static v => IsDisk(v) && v.Record.Trash is null);
            }
        }

        return null;
    }

    /// <summary>The volumes of all pools, including those in the trash.</summary>
    public IEnumerable<CatalogVolume> AllVolumes =>
        Cluster.Monitor.State.Volumes.Pools.Values.SelectMany(static catalog => catalog.Volumes.Values);

    /// <summary>Returns the local copy if it is in the trash, which also has the old data of moves.</summary>
    public CatalogVolume? FindRemovedDisk()
    {
        // After a monitor recovery, the disk may be in a pool that has not been loaded yet.
        bool isCatalogLoaded = Cluster.Monitor.Map.Pools.Keys.All(Cluster.Monitor.State.Volumes.IsLoaded);
        if (!isCatalogLoaded || FindCopy(LocalPool) is not null)
        {
            return null;
        }

        HashSet<string> formerIds = [.. AllVolumes.SelectMany(static v => v.Record.Former).Select(static f => f.Id)];
        return AllVolumes.FirstOrDefault(v => IsDisk(v) && v.Record.Trash is not null && !formerIds.Contains(v.Key.Id));
    }

    private static bool IsDisk(CatalogVolume volume) => volume.Record.Name is Disk or OtherName;

    /// <summary>Objects are first written at different times, so that some are still absent at a takeover.</summary>
    public bool CanWrite(int block)
    {
        int objectNumber = block / Blocks.PerObject;
        bool isObjectInUse = NowUs >= UntilUs * objectNumber / (Blocks.MaxObjects + 1);
        return isObjectInUse && History.HasUnusedTag(block);
    }

    public bool MayHaveEvictedSince(long timeUs) => Evictions.Exists(call => call.EndUs >= timeUs);

    public void Report(string property, string text) => History.Violations.Add(new Violation(property, text));

    /// <summary>Counts an event for the coverage report, and adds it to the trace.</summary>
    public void Record(ClientProcess process, string what)
    {
        Cluster.Coverage.Count("attachment", what);
        Cluster.Trace($"client.{process.Number}: {what}");
    }

    public void RecordFailure(ClientProcess process, string what, CairnException error)
    {
        Record(process, $"{what} failed with {error.Code}");
        Cluster.Trace($"client.{process.Number}: {error.Message}");
    }

    /// <summary>Runs a call, and ends its interval unless its outcome is unknown.</summary>
    public async Task TimeAsync(CallInterval interval, Func<Task> call)
    {
        try
        {
            await call();
            interval.EndBy(NowUs);
        }
        catch (VolumeException e) when (IsRefusal(e))
        {
            interval.EndBy(NowUs);
            throw;
        }
    }

    private static bool IsRefusal(VolumeException error) =>
        error.Status != CairnStatus.Unreachable && error.Reason != ErrorCode.OutcomeUnknown;

    /// <summary>Reads a snapshot, and checks it against the time in which it was taken.</summary>
    public async Task CheckSnapshotAsync(VolumePool pool, string snapshot, CallInterval taken)
    {
        await using Volume image = await pool.Snapshots.OpenAsync(Disk, snapshot);
        long[] tags = await ReadAsync(image, firstBlock: 0, Blocks.Max);
        History.CheckImage($"snapshot {image.Info}", tags, taken);
    }

    /// <returns>The tags of the blocks.</returns>
    public static async Task<long[]> ReadAsync(Volume volume, int firstBlock, int count)
    {
        byte[] data = new byte[count * Blocks.Bytes];
        Blocks.FillWithGarbage(data);
        await volume.ReadAsync(firstBlock * Blocks.Bytes, data);
        return Blocks.Decode(data);
    }
}
