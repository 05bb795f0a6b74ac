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
    /// <summary><see cref="CsiId.ToName"/> never returns a name with a colon.</summary>
    public const string GroupPrefix = "group:";

    /// <summary>Creates one snapshot of the volumes, unless an earlier call has done so.</summary>
    public async Task<VolumeSnapshot[]> CreateAsync(
        string name,
        IEnumerable<string> volumes,
        IDictionary<string, string> parameters,
        CancellationToken token
    )
    {
        CsiId[] sources =
        [
            .. volumes.DefaultIfEmpty("").Select(static v => ClusterVolumes.Parse(v, "a source volume ID")).Distinct(),
        ];
        if (VolumeParameters.GetOwn(parameters).FirstOrDefault().Key is { } unknown)
        {
            throw Invalid($"unknown parameter '{unknown}': snapshots have none");
        }

        if (await FindAsync(name, token) is [_, ..] existing)
        {
            return existing.Select(s => cluster.GetId(s.Volume) with { Snapshot = 0 }).ToHashSet().SetEquals(sources)
                ? existing
                : throw Error(StatusCode.AlreadyExists, $"the name is already used by snapshot {existing[0]}");
        }

        List<(VolumePool, VolumeReference)> targets = [];
        foreach (CsiId source in sources)
        {
            VolumePool pool = await cluster.OpenPoolAsync(source, token);
            targets.Add(
                options.Pools.Contains(pool.Name)
                    ? (pool, source.Reference)
                    : throw Refused($"pool '{pool.Name}' is not one of the driver's pools")
            );
        }

        try
        {
            return [.. await VolumeSnapshots.CreateGroupAsync(targets, name, token)];
        }
        catch (VolumeExistsException e)
        {
            // An attempt that timed out has completed after all. The next one finds it.
            throw Error(StatusCode.Aborted, e.Message);
        }
    }

    /// <param name="name">The name, or an empty string for all named snapshots.</param>
    public async Task<VolumeSnapshot[]> FindAsync(string name, CancellationToken token)
    {
        List<VolumeSnapshot> found = [];
        foreach (string pool in options.Pools)
        {
            found.AddRange(
                await (await cluster.Admin.Volumes.OpenPoolAsync(pool, token))
                    .Snapshots.ListNamedAsync(name, token)
                    .ToListAsync(token)
            );
        }

        return [.. found];
    }

    /// <summary>Lists the snapshot with this ID, or the named snapshots of the volume with this ID.</summary>
    public async Task<VolumeSnapshot[]> ListAsync(CsiId? id, CancellationToken token)
    {
        IReadOnlyList<VolumeSnapshot> all = [];
        await cluster.IfExistsAsync(
            id,
            async (pool, found) => all = await pool.Snapshots.ListAsync(found.Reference, token),
            token
        );
        return [.. all.Where(s => id!.Snapshot == 0 ? s.Name.Length > 0 : s.Id == id.Snapshot)];
    }

    public Task RemoveAsync(CsiId id, CancellationToken token) =>
        cluster.IfExistsAsync(
            id,
            (pool, _) => pool.Provisioning.RemoveSnapshotAsync(id.Reference, $"{id.Snapshot}", token),
            token
        );

    public string GetGroupId(VolumeSnapshot snapshot) =>
        snapshot.Name.StartsWith(GroupPrefix, StringComparison.Ordinal) ? $"{cluster.Admin.Fsid}/{snapshot.Name}" : "";

    public Wire.Snapshot ToWire(VolumeSnapshot snapshot) =>
        new()
        {
            SnapshotId = $"{cluster.GetId(snapshot.Volume)}",
            SourceVolumeId = $"{cluster.GetId(snapshot.Volume) with { Snapshot = 0 }}",
            GroupSnapshotId = GetGroupId(snapshot),
            SizeBytes = ControllerService.GetCapacity(snapshot.Volume),
            CreationTime = Timestamp.FromDateTimeOffset(snapshot.Created),
            ReadyToUse = true,
        };
}
