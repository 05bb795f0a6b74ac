using Cairn.Client;
using Cairn.Client.Namespaces;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Volumes.Directory;

namespace Cairn.Volumes.Writing;

/// <inheritdoc/>
/// <param name="endpointId">See <see cref="NamespaceWriter.Endpoint"/>.</param>
internal sealed class VolumeMonitorClient(CairnClient client, PoolContext pool, string endpointId) : IVolumeMonitorClient
{
    public IEnumerable<TrashRecord> Trash =>
        client.GetNamespaces(pool)
            .Where(static n => n.Removal is { RestoreData.IsEmpty: false } && VolumeNamespace.IsVolume(n.Id.Name))
            .Select(static n => new TrashRecord(
                new StoredVolume([.. n.Removal!.RestoreData]),
                DateTimeOffset.FromUnixTimeMilliseconds(n.Removal.TrashedUnixMs),
                n.Removal.IsBeingDeleted));

    public IVolumeLockProvider GetLockProvider(string id, bool isShared) =>
        new ClusterLockProvider(client, VolumeNames.GetDataContext(pool, id), id, endpointId, isShared);

    public IVolumeMonitorClient WithPool(PoolContext other) => new VolumeMonitorClient(client, other, endpointId);

    public async Task MoveToTrashAsync(StoredVolume volume, TimeSpan retention, CancellationToken cancellationToken)
    {
        NamespaceManager control = GetNamespaceManager(volume.Record.Id);
        while (true)
        {
            Epoch seen = client.Map.Epoch;
            if (control.State is { Writers.IsEmpty: false } used)
            {
                throw new VolumeException(
                    ErrorCode.VolumeInUse,
                    $"volume '{volume.Record.Name}' is in use by {string.Join(", ", used.Writers)}; "
                    + "run 'cairn volume break-lock' to break the lock");
            }

            try
            {
                await control.MoveToTrashAsync(seen, retention, volume.Record.Name, volume.Bytes, cancellationToken).NoContext();
                return;
            }
            catch (NamespaceChangedException)
            {
                // Another client acquired or released the lock in the meantime, so check again.
            }
        }
    }

    public Task RestoreAsync(string id, CancellationToken cancellationToken) => GetNamespaceManager(id).RestoreAsync(cancellationToken);

    public Task PurgeAsync(string id, CancellationToken cancellationToken) => GetNamespaceManager(id).PurgeAsync(cancellationToken);

    public Task BreakLockAsync(string id, CancellationToken cancellationToken) => GetNamespaceManager(id).FenceAllAsync(cancellationToken);

    private NamespaceManager GetNamespaceManager(string id) => client.GetNamespaceManager(VolumeNames.GetDataContext(pool, id));
}
