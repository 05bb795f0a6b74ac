using Cairn.Client;
using Cairn.Client.Namespaces;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Volumes.Directory;

namespace Cairn.Volumes.Writing;

/// <inheritdoc/>
/// <param name="place">See <see cref="NamespaceWriter.Place"/>.</param>
internal sealed class VolumeCluster(CairnClient client, PoolContext pool, string place) : IVolumeCluster
{
    public IEnumerable<TrashRecord> Trash =>
        client.NamespacesIn(pool)
            .Where(static n => n.Removal is { Note.IsEmpty: false } && VolumeNamespace.IsOne(n.Id.Name))
            .Select(static n => new TrashRecord(
                new StoredVolume([.. n.Removal!.Note]),
                DateTimeOffset.FromUnixTimeMilliseconds(n.Removal.OrderedUnixMs),
                n.Removal.IsGoing));

    public IVolumeWriters WritersOf(string id, bool shares) =>
        new ClusterWriters(client, VolumeNames.DataOf(pool, id), id, place, shares);

    public IVolumeCluster InPool(PoolContext other) => new VolumeCluster(client, other, place);

    public async Task TrashAsync(StoredVolume volume, TimeSpan keep, CancellationToken cancellationToken)
    {
        NamespaceControl control = ControlOf(volume.Record.Id);
        while (true)
        {
            Epoch seen = client.Map.Epoch;
            if (control.State is { Writers.IsEmpty: false } used)
            {
                throw new VolumeException(
                    ErrorCode.VolumeInUse,
                    $"volume '{volume.Record.Name}' is in use by {string.Join(", ", used.Writers)}: "
                    + "'cairn volume release' takes it from there");
            }

            try
            {
                await control.TrashAsync(seen, keep, volume.Record.Name, volume.Bytes, cancellationToken).ConfigureAwait(false);
                return;
            }
            catch (NamespaceChangedException)
            {
                // Somebody took or released the volume meanwhile, so check again.
            }
        }
    }

    public Task RestoreAsync(string id, CancellationToken cancellationToken) => ControlOf(id).RestoreAsync(cancellationToken);

    public Task PurgeAsync(string id, CancellationToken cancellationToken) => ControlOf(id).PurgeAsync(cancellationToken);

    public Task FenceOffAsync(string id, CancellationToken cancellationToken) => ControlOf(id).FenceOffAllAsync(cancellationToken);

    private NamespaceControl ControlOf(string id) => client.ControlOf(VolumeNames.DataOf(pool, id));
}
