using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Losses;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Attachments;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Monitor.State.Volumes;

/// <summary>Applies an accepted loss of data to the volumes that it can have affected.</summary>
/// <remarks>
/// A loss removes objects or rolls them back without a write, so whatever was known about them may have become wrong.
/// The transaction that accepts it therefore changes the state on which all users of a volume already depend:
/// <list type="bullet">
/// <item>The record gets a <see cref="VolumeLossMark"/>, which ends every chain of diffs and every unfinished copy.</item>
/// <item>Readers are fenced and writers are suspended, so that they discard their object maps.</item>
/// <item>Earlier shrinks count as unfinished again, because the objects that they removed may have returned.</item>
/// </list>
/// </remarks>
internal static class VolumeLossMarker
{
    /// <summary>
    /// The number of objects whose PGs one transaction computes at most, which takes about a second. The volumes share
    /// it equally, and one that has more objects than its share counts as affected.
    /// </summary>
    private const long MaxScannedObjects = 1 << 24;

    /// <summary>Applies the losses that the same transaction accepts.</summary>
    public static void MarkNewLosses(CatalogEditor editor, IReadOnlyList<LossRecord> losses)
    {
        foreach (CatalogVolume volume in FindAffected(editor, losses, MaxScannedObjects))
        {
            Mark(editor, volume, losses);
        }

        // The volumes of these pools are marked when they have been loaded, but their writers must stop now.
        IEnumerable<long> pools = losses.Select(static loss => loss.Pg.Pool).Distinct();
        foreach (long pool in pools.Where(editor.IsLoading))
        {
            SuspendWritersInMap(editor, pool);
        }
    }

    /// <summary>
    /// Applies the losses that the catalog may have missed. The monitors call this when they have loaded a pool's
    /// volumes from its directory, which can be older than a loss.
    /// </summary>
    public static void MarkMissedLosses(CatalogEditor editor)
    {
        IGrouping<Epoch, LossRecord>[] epochs = [.. editor.Map.Losses.Records.GroupBy(static loss => loss.Epoch)];
        foreach (IGrouping<Epoch, LossRecord> epoch in epochs)
        {
            LossRecord[] losses = [.. epoch];
            List<CatalogVolume> affected = FindAffected(editor, losses, MaxScannedObjects / epochs.Length);
            foreach (CatalogVolume volume in affected.Where(volume => volume.Record.LastLossEpoch < epoch.Key))
            {
                Mark(editor, volume, losses);
            }
        }
    }

    /// <summary>Searches all pools that are loaded, because a clone can be in another pool than its parent.</summary>
    private static List<CatalogVolume> FindAffected(CatalogView view, IReadOnlyList<LossRecord> losses, long budget)
    {
        LossScope scope = new(losses);
        IEnumerable<PoolCatalog> loaded = view.Catalog.Pools.Values.Where(static pool => pool.IsLoaded);
        CatalogVolume[] volumes = [.. loaded.SelectMany(static pool => pool.Volumes.Values)];

        long share = Math.Clamp(budget / Math.Max(1, volumes.Length), 1, VolumeLossMapper.DefaultMaxScannedObjects);
        return [.. volumes.Where(volume => view.CreateLossMapper(volume, scope, share).IsAnythingAffected())];
    }

    /// <param name="losses">The losses of one epoch.</param>
    private static void Mark(CatalogEditor editor, CatalogVolume volume, IReadOnlyList<LossRecord> losses)
    {
        VolumeLossMark mark = new()
        {
            Epoch = losses[0].Epoch.Value,
            NewestSnapshot = losses.Max(static loss => loss.NewestSnapshot),
        };

        // A PG that has lost all of its objects cannot have any beyond the end of a volume.
        bool mayBringBackObjects = losses.Any(loss => loss.Pg.Pool == volume.Pool && loss.Kind != LossKind.AllObjects);
        CatalogVolume marked = editor.Update(volume, record =>
        {
            record.LastLoss = mark;
            if (mayBringBackObjects)
            {
                SizeHistory.MarkShrinksUnfinished(record);
            }
        });

        editor.FenceReaders(marked);
        if (marked.Attachments.Any(static attachment => attachment.IsWriter))
        {
            editor.ChangeAttachments(marked, static attachment => attachment.IsWriter, AttachmentChanges.AsSuspended);
        }
    }

    /// <summary>Suspends all writers in a pool whose catalog is not loaded. Only the map lists them then.</summary>
    private static void SuspendWritersInMap(CatalogEditor editor, long pool)
    {
        Epoch suspended = new(Attachment.SuspendedGeneration);
        foreach (NamespaceState state in editor.Map.Namespaces.Values)
        {
            if (state.Id.Pool != pool || !VolumeNamespace.IsVolume(state.Id.Name) || state.Writers.IsEmpty)
            {
                continue;
            }

            ImmutableArray<NamespaceWriter> writers = [.. state.Writers.Select(w => w with { Since = suspended })];
            editor.SetLock(state with { Writers = writers });
        }
    }
}
