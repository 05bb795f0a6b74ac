using Cairn.Volumes;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;

namespace Cairn.Csi.Controller;

/// <summary>
/// Single and group snapshots. A group is the set of snapshots that have its name, so it needs no record of its own,
/// and its ID is FSID/NAME.
/// </summary>
internal sealed class CsiSnapshots(ClusterVolumes cluster, ControllerOptions options)
{
    /// <summary>
    /// The prefix of a group snapshot's name. No single snapshot has it, because <see cref="CsiId.ToName"/> never
    /// returns a name with a colon.
    /// </summary>
    public const string GroupPrefix = "group:";

    /// <summary>Creates one snapshot of the volumes, unless an earlier call has done so.</summary>
    public async Task<VolumeSnapshot[]> CreateAsync(
        string name,
        IEnumerable<string> volumes,
        IDictionary<string, string> parameters,
        CancellationToken token
    )
    {
        CsiId[] sources = ParseSourceIds(volumes);
        RequireNoParameters(parameters);

        // If the name is in use, this call is a retry only if it names the same volumes.
        VolumeSnapshot[] existing = await FindAsync(name, token);
        if (existing.Length > 0)
        {
            HashSet<CsiId> existingSources = [.. existing.Select(GetSourceId)];
            if (!existingSources.SetEquals(sources))
            {
                throw Error(StatusCode.AlreadyExists, $"the name is already used by snapshot {existing[0]}");
            }

            return existing;
        }

        return await CreateNewAsync(name, sources, token);
    }

    /// <summary>Parses the IDs of the volumes to snapshot, and drops duplicates.</summary>
    private static CsiId[] ParseSourceIds(IEnumerable<string> volumes)
    {
        // An empty list becomes one empty ID, which is rejected as missing.
        IEnumerable<string> sourceIds = volumes.DefaultIfEmpty("");
        return [.. sourceIds.Select(static id => ClusterVolumes.Parse(id, "a source volume ID")).Distinct()];
    }

    private static void RequireNoParameters(IDictionary<string, string> parameters)
    {
        string? unknownParameter = VolumeParameters.GetOwn(parameters).Select(static p => p.Key).FirstOrDefault();
        if (unknownParameter is not null)
        {
            throw Invalid($"unknown parameter '{unknownParameter}': snapshots have none");
        }
    }

    /// <summary>Finds snapshots by name in all of the driver's pools.</summary>
    /// <param name="name">The name, or an empty string for all named snapshots.</param>
    public async Task<VolumeSnapshot[]> FindAsync(string name, CancellationToken token)
    {
        List<VolumeSnapshot> found = [];
        foreach (string poolName in options.Pools)
        {
            VolumePool pool = await cluster.OpenPoolAsync(poolName, token);
            List<VolumeSnapshot> inPool = await pool.Snapshots.ListNamedAsync(name, token).ToListAsync(token);
            found.AddRange(inPool);
        }

        return [.. found];
    }

    /// <summary>
    /// Lists the snapshot with this ID, or the named snapshots of the volume with this ID. The result is empty if the
    /// ID is null or the volume does not exist.
    /// </summary>
    public async Task<VolumeSnapshot[]> ListAsync(CsiId? id, CancellationToken token)
    {
        if (id is null)
        {
            return [];
        }

        IReadOnlyList<VolumeSnapshot> volumeSnapshots = await ListAllOfVolumeAsync(id, token);

        bool isVolumeId = id.Snapshot == 0;
        if (isVolumeId)
        {
            return [.. volumeSnapshots.Where(static snapshot => snapshot.Name.Length > 0)];
        }

        return [.. volumeSnapshots.Where(snapshot => snapshot.Id == id.Snapshot)];
    }

    /// <summary>Lists all snapshots of a volume. The result is empty if the volume does not exist.</summary>
    private async Task<IReadOnlyList<VolumeSnapshot>> ListAllOfVolumeAsync(CsiId id, CancellationToken token)
    {
        IReadOnlyList<VolumeSnapshot> found = [];
        await cluster.IfExistsAsync(
            id,
            async (pool, volume) => found = await pool.Snapshots.ListAsync(volume.Reference, token),
            token
        );
        return found;
    }

    /// <summary>Removes a snapshot. It is not an error if it does not exist.</summary>
    public Task RemoveAsync(CsiId id, CancellationToken token) =>
        cluster.IfExistsAsync(
            id,
            (pool, _) => pool.Provisioning.RemoveSnapshotAsync(id.Reference, $"{id.Snapshot}", token),
            token
        );

    /// <summary>Returns the ID of the snapshot's group, or an empty string if it is not part of one.</summary>
    public string GetGroupId(VolumeSnapshot snapshot) =>
        snapshot.Name.StartsWith(GroupPrefix, StringComparison.Ordinal) ? $"{cluster.Fsid}/{snapshot.Name}" : "";

    public Wire.Snapshot ToWire(VolumeSnapshot snapshot) =>
        new()
        {
            SnapshotId = cluster.GetId(snapshot.Volume).ToString(),
            SourceVolumeId = GetSourceId(snapshot).ToString(),
            GroupSnapshotId = GetGroupId(snapshot),
            SizeBytes = ControllerService.GetCapacity(snapshot.Volume),
            CreationTime = Timestamp.FromDateTimeOffset(snapshot.Created),
            ReadyToUse = true,
        };

    /// <summary>Returns the ID of the volume that a snapshot was taken of.</summary>
    private CsiId GetSourceId(VolumeSnapshot snapshot) => cluster.GetId(snapshot.Volume) with { Snapshot = 0 };

    /// <summary>Takes one snapshot of all the source volumes together. They must be in the driver's pools.</summary>
    private async Task<VolumeSnapshot[]> CreateNewAsync(string name, CsiId[] sources, CancellationToken token)
    {
        List<(VolumePool Pool, VolumeReference Volume)> targets = [];
        foreach (CsiId source in sources)
        {
            VolumePool pool = await cluster.OpenPoolAsync(source, token);
            if (!options.Pools.Contains(pool.Name))
            {
                throw Refused($"pool '{pool.Name}' is not one of the driver's pools");
            }

            targets.Add((pool, source.Reference));
        }

        try
        {
            IReadOnlyList<VolumeSnapshot> created = await VolumeSnapshots.CreateGroupAsync(targets, name, token);
            return [.. created];
        }
        catch (VolumeExistsException e)
        {
            // An earlier attempt that timed out has completed after all. The caller's next attempt will find its
            // snapshots.
            throw Error(StatusCode.Aborted, e.Message);
        }
    }
}
