using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Volumes;
using Publication = Cairn.Maps.Wire.Publication;

namespace Cairn.Simulation.Attachments;

/// <summary>
/// Checks the attachments after each volume command. <see cref="DiskHistory"/> sees a breach of these rules only if a
/// guest happens to write in a short window, which few histories reach.
/// </summary>
internal sealed class AttachmentChecker(AttachmentWorld world)
{
    private VolumeCatalog _previous = world.Cluster.Monitor.State.Volumes;

    public void Start()
    {
        world.Cluster.Monitor.Committed += (change, _, getState) =>
            OnCommitted(change.Command?.Volume, getState().Volumes);
        world.Cluster.Monitor.Recovered += () => _previous = world.Cluster.Monitor.State.Volumes;
    }

    private static int CountFencedClients(CatalogVolume volume) =>
        volume.Attachments.Count(static a => a.IsNbdClient && a.Fenced);

    private static HashSet<string> GetPublishedHosts(CatalogVolume volume) =>
        [.. volume.Attachments.Where(static a => a.Publication is not null).Select(static a => a.Entity)];

    private void OnCommitted(VolumeCommand? command, VolumeCatalog catalog)
    {
        VolumeCatalog previous = _previous;
        _previous = catalog;
        if (command is null)
        {
            return;
        }

        foreach (CatalogVolume after in catalog.Pools.Values.SelectMany(static pool => pool.Volumes.Values))
        {
            CatalogVolume? before = previous.Find(after.Key);
            if (before is not null)
            {
                CheckMove(command, before, after);
                CheckFencing(command, before, after);
                CheckSharing(command, after);
            }
        }
    }

    private void CheckMove(VolumeCommand command, CatalogVolume before, CatalogVolume after)
    {
        bool hasActiveWriter = after.Attachments.Any(static a => a.IsWriter && !a.IsSuspended);
        if (after.Pace is { Paused: true } && hasActiveWriter)
        {
            Report("nobody can write to a paused volume", command, after);
        }

        bool hasBeenTrashed = before.Record.Trash is null && after.Record.Trash is not null;
        if (command.MoveCommit is not null && hasBeenTrashed && before.Pace is not { Paused: true })
        {
            Report("a move is committed only during its pause", command, after);
        }
    }

    private void CheckFencing(VolumeCommand command, CatalogVolume before, CatalogVolume after)
    {
        HashSet<string> hosts = GetPublishedHosts(after);
        bool hasNewHost = !hosts.IsSubsetOf(GetPublishedHosts(before));
        if (hasNewHost && after.Attachments.Any(a => a.IsWriter && !hosts.Contains(a.Entity)))
        {
            Report("publishing fences the writers of other hosts", command, after);
        }

        if (command.BreakLock is not null && CountFencedClients(after) < CountFencedClients(before))
        {
            Report("breaking a lock readmits nobody", command, after);
        }
    }

    private void CheckSharing(VolumeCommand command, CatalogVolume volume)
    {
        Publication[] publications = [.. volume.Attachments.Select(static a => a.Publication).OfType<Publication>()];
        if (publications.Length > 1 && publications.Any(static p => !p.Shared))
        {
            Report("an exclusive publication is the only one", command, volume);
        }

        if (publications.Any(static p => p.ExcludesWriters) && publications.Any(static p => !p.ReadOnly))
        {
            Report("nobody can write beneath a read-only file system", command, volume);
        }
    }

    private void Report(string property, VolumeCommand command, CatalogVolume volume) =>
        world.Report(property, $"volume {volume.Record.Name} after {command.ActionCase} at {world.NowUs} us");
}
