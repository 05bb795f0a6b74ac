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
    /// The number of objects whose PGs one transaction computes, which takes about a second. The volumes share it
    /// equally, and one that has more objects than its share counts as affected. A clone has a share for each ancestor.
    /// </summary>
    private const long MaxScannedObjects = 1 << 24;

    /// <summary>Applies the losses that the same transaction accepts.</summary>
    public static void MarkNewLosses(CatalogEditor editor, IReadOnlyList<LossRecord> losses)
    {
        LossScope scope = new(losses);
        CatalogVolume[] volumes = ListLoadedVolumes(editor);
        long share = GetShare(volumes.Length);
        foreach (CatalogVolume volume in volumes)
        {
            // A clone may be reading from an ancestor that the monitors do not know at the moment.
            bool hasUnknownAncestors = editor.HasAncestorInLoadingPool(volume);
            if (hasUnknownAncestors || editor.CreateLossMapper(volume, scope, share).IsAnythingAffected())
            {
                Mark(editor, volume, losses, isRecordOutdated: false);
            }
        }

        // The volumes of these pools are marked when they have been loaded, but their writers must stop now.
        IEnumerable<long> pools = losses.Select(static loss => loss.Pg.Pool).Distinct();
        foreach (long pool in pools.Where(editor.IsLoading))
        {
            SuspendWritersInMap(editor, pool);
        }
    }

    /// <summary>
    /// Applies the losses that are newer than the marks of a pool's volumes, and of the clones that may depend on them.
    /// The monitors have just loaded that pool from its volume directory, which can be older than a loss.
    /// </summary>
    public static void MarkMissedLosses(CatalogEditor editor, long pool)
    {
        CatalogVolume[] volumes =
        [
            .. ListLoadedVolumes(editor).Where(v => v.Pool == pool || v.Record.Parent is not null),
        ];
        long share = GetShare(volumes.Length);
        foreach (IGrouping<Epoch, CatalogVolume> group in volumes.GroupBy(static volume => volume.Record.LastLossEpoch))
        {
            LossRecord[] missed = [.. editor.Map.Losses.Records.Where(loss => loss.Epoch > group.Key)];
            LossScope scope = new(missed);
            foreach (CatalogVolume volume in group)
            {
                bool isRecordOutdated = IsRecordOutdated(volume, missed);
                if (isRecordOutdated || editor.CreateLossMapper(volume, scope, share).IsAnythingAffected())
                {
                    Mark(editor, volume, missed, isRecordOutdated);
                }
            }
        }
    }

    /// <summary>Lists the volumes of all pools, because a clone can be in another pool than its parent.</summary>
    private static CatalogVolume[] ListLoadedVolumes(CatalogView view)
    {
        IEnumerable<PoolCatalog> loaded = view.Catalog.Pools.Values.Where(static pool => pool.IsLoaded);
        return [.. loaded.SelectMany(static pool => pool.Volumes.Values)];
    }

    private static long GetShare(int volumeCount) =>
        Math.Clamp(MaxScannedObjects / Math.Max(1, volumeCount), 1, VolumeLossMapper.DefaultMaxScannedObjects);

    /// <summary>Whether a volume has been loaded from a directory that one of these losses has rolled back.</summary>
    private static bool IsRecordOutdated(CatalogVolume volume, LossRecord[] losses) =>
        losses.Any(loss => loss.AffectsVolumeCatalog && !loss.IsAcknowledged && loss.Pg.Pool == volume.Pool);

    /// <summary>
    /// A standby whose record is outdated may have been promoted and written since. As a copy that is ready, it becomes a
    /// standby again only if it has no changes of its own, and is never overwritten otherwise.
    /// </summary>
    private static void ProtectPossiblyPromotedStandby(VolumeRecord record)
    {
        if (record.Mirror?.Role == VolumeMirrorRole.Standby)
        {
            record.Mirror.Role = VolumeMirrorRole.Ready;
            record.Mirror.Version = record.Version;
        }
    }

    /// <param name="losses">Oldest first.</param>
    /// <param name="isRecordOutdated">Whether the record itself may lack changes, so that it must not cause any removal.</param>
    private static void Mark(
        CatalogEditor editor,
        CatalogVolume volume,
        IReadOnlyList<LossRecord> losses,
        bool isRecordOutdated
    )
    {
        // A move gives the snapshots new IDs, so the earlier mark can name a later snapshot than a missed loss does.
        ulong markedSnapshot = volume.Record.LastLoss?.NewestSnapshot ?? 0;
        LossRecord newest = losses[^1];
        VolumeLossMark mark = new()
        {
            Epoch = newest.Epoch.Value,
            NewestSnapshot = Math.Max(markedSnapshot, newest.NewestSnapshot),
        };

        // A PG that has lost all of its objects cannot have any beyond the end of a volume.
        bool mayBringBackObjects = losses.Any(loss => loss.Pg.Pool == volume.Pool && loss.Kind != LossKind.AllObjects);
        CatalogVolume marked = editor.Update(volume, record =>
        {
            record.LastLoss = mark;
            if (isRecordOutdated)
            {
                // The volume may also have grown since, so the data beyond its recorded end stays.
                ProtectPossiblyPromotedStandby(record);
            }
            else if (mayBringBackObjects)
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
