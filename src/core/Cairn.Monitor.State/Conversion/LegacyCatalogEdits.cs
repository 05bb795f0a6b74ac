using System.Diagnostics.CodeAnalysis;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Conversion;

/// <summary>Replays the steps with which the volume commands of release 0.1 changed handles and locks.</summary>
internal static class LegacyCatalogEdits
{
    private const string RemovedReason = "the volume has been removed";

    /// <summary>The limit is per entity, so that one client cannot displace the tombstones of another.</summary>
    private const int MaxTombstonesPerVolume = 32;

    /// <returns>The number of writers that were fenced.</returns>
    public static int FenceWriters(
        this CatalogEditor editor,
        CatalogVolume volume,
        Func<NamespaceWriter, bool> predicate
    )
    {
        NamespaceWriter[] fenced = [.. editor.GetLock(volume).Writers.Where(predicate)];
        foreach (NamespaceWriter writer in fenced)
        {
            NamespaceState state = editor.GetLock(volume);
            NamespaceState released = state with
            {
                Writers = state.Writers.Remove(writer),
                PreviousServers = PreviousServer.UpdateAfterRelease(state, writer, isForced: true),
            };
            editor.SetLock(released);
        }

        return fenced.Length;
    }

    /// <summary>
    /// Counts an owner whose lock has just been broken as evicted, so that the caller waits for the owner's lease to
    /// expire.
    /// </summary>
    public static void CountBrokenLock(this CatalogEditor editor, CatalogVolume volume)
    {
        // During the grace period after a recovery, the catalog may not know that a lock was broken.
        bool mayHaveLease = editor.IsInGracePeriod(volume.Pool) || volume.Attachments.Any(editor.IsRecentlyBrokenLock);
        if (mayHaveLease)
        {
            editor.Reply.Evicted = Math.Max(editor.Reply.Evicted, 1);
        }
    }

    /// <summary>
    /// Makes every handle on the current content invalid, including those that the monitors no longer know of.
    /// </summary>
    public static CatalogVolume Invalidate(this CatalogEditor editor, CatalogVolume volume)
    {
        editor.CountBrokenLock(volume);
        LegacyPublications.Withdraw(editor, volume);
        editor.FenceWriters(volume, static _ => true);
        editor.FenceReaders(volume);

        volume = editor.Update(volume, static record => record.ValidFrom = record.Version);
        return editor.DropHandles(volume, static h => h.Snapshot == 0, mayReconnect: true);
    }

    /// <summary>
    /// Drops the selected handles, removes the temporary snapshots that they own, and returns the stored volume.
    /// </summary>
    /// <param name="mayReconnect">
    /// Whether a server's clients may reconnect. If so, the server's handle is kept as a tombstone, which is
    /// a handle that is marked as unattended.
    /// </param>
    public static CatalogVolume DropHandles(
        this CatalogEditor editor,
        CatalogVolume volume,
        Func<Attachment, bool> predicate,
        bool mayReconnect = false
    )
    {
        Attachment[] dropped = [.. volume.Attachments.Where(predicate)];
        Attachment[] kept = [.. volume.Attachments.Where(h => !predicate(h))];

        // LimitTombstones prefers those at the front, so the new tombstones precede the old ones among the kept
        // handles.
        List<Attachment> tombstones = [];
        if (mayReconnect)
        {
            tombstones.AddRange(CreateServerTombstones(dropped));
        }

        tombstones.AddRange(kept.Where(static h => h.Unattended));

        IEnumerable<Attachment> live = kept.Where(static h => !h.Unattended);
        volume = editor.Put(volume with { Attachments = [.. live, .. LimitTombstones(tombstones)] });

        return editor.RemoveOwnedSnapshots(volume, dropped);
    }

    /// <summary>Returns a tombstone for each handle with which a server exports the current content.</summary>
    private static IEnumerable<Attachment> CreateServerTombstones(Attachment[] dropped)
    {
        IEnumerable<Attachment> ofServers = dropped.Where(static h => h.Snapshot == 0 && h.Endpoint.Length > 0);
        return ofServers.Select(static h => new Attachment(h) { Unattended = true });
    }

    /// <summary>Keeps only the first tombstone of each endpoint, and only a limited number for each entity.</summary>
    private static IEnumerable<Attachment> LimitTombstones(IEnumerable<Attachment> tombstones) =>
        tombstones
            .GroupBy(static h => h.Entity)
            .SelectMany(static ofEntity => ofEntity.DistinctBy(static h => h.Endpoint).Take(MaxTombstonesPerVolume));

    /// <summary>
    /// Whether the handle is the tombstone of a lock owner whose lease may not have expired. Such a tombstone has no
    /// endpoint, and records the cluster time at which the lock was broken.
    /// </summary>
    private static bool IsRecentlyBrokenLock(this CatalogEditor editor, Attachment handle)
    {
        bool isBrokenLock = handle.Unattended && handle.Endpoint.Length == 0;
        return isBrokenLock && editor.Draft.ClockMs - handle.SinceUnixMs < Attachment.LeaseMs;
    }

    /// <summary>Requires that a handle that was opened at this version has not been invalidated.</summary>
    public static void RequireValidHandle(
        this CatalogView view,
        [NotNull] CatalogVolume? volume,
        ulong snapshot,
        ulong openedVersion,
        string host
    )
    {
        if (volume is null)
        {
            throw new VolumeRefusedException(ErrorCode.VolumeInvalidated, RemovedReason);
        }

        string? reason = view.GetInvalidationReason(volume, snapshot, openedVersion, host);
        VolumeRefusedException.ThrowIf(reason, ErrorCode.VolumeInvalidated);
    }

    /// <summary>Returns why a handle is permanently invalid, or null if it is valid.</summary>
    public static string? GetInvalidationReason(
        this CatalogView view,
        CatalogVolume? volume,
        ulong snapshot,
        ulong openedVersion,
        string host
    )
    {
        if (volume is null)
        {
            return RemovedReason;
        }

        if (snapshot == 0 || volume.Record.Trash is not null)
        {
            return GetInvalidationReason(volume.Record, openedVersion, view.Entity, host);
        }

        if (!view.GetSnapshots(volume).Contains(snapshot))
        {
            return $"the snapshot of volume '{view.GetPath(volume)}' has been removed";
        }

        return null;
    }

    /// <summary>Describes a writer that has no handle as if it had one.</summary>
    public static Attachment CreatePlaceholderHandle(NamespaceWriter writer) =>
        new()
        {
            Entity = writer.Entity,
            Client = new VolumeClientInfo
            {
                Id = writer.Incarnation,
                Host = writer.Host,
                Process = "an unknown process",
            },
            Writable = true,
            Endpoint = writer.Endpoint,
            SinceUnixMs = writer.SinceUnixMs,
        };

    /// <summary>
    /// Returns why an open handle can no longer be used, or null if it can. The handle was opened at the given version
    /// of this record. A fence revokes the earlier handles of one host or client.
    /// </summary>
    private static string? GetInvalidationReason(VolumeRecord record, ulong openedVersion, string entity, string host)
    {
        if (record.Trash is not null)
        {
            return $"volume '{record.Name}' has been removed";
        }

        if (openedVersion < record.ValidFrom)
        {
            return $"volume '{record.Name}' was restored, shrunk, overwritten by an import or removed after it was opened";
        }

        foreach (HostFence fence in record.Fences)
        {
            bool appliesToHandle = fence.Host == host || fence.Host == entity;
            if (appliesToHandle && fence.Version > openedVersion)
            {
                return $"{fence.Host} was fenced from volume '{record.Name}' after opening the volume";
            }
        }

        return null;
    }

    /// <summary>
    /// Makes all I/O wait. The writers keep the lock, but must acquire it again before they can write.
    /// </summary>
    public static void SuspendClients(CatalogEditor editor, CatalogVolume source)
    {
        NamespaceState state = editor.GetLock(source);
        IEnumerable<NamespaceWriter> suspended = state.Writers.Select(static w =>
            w with
            {
                Since = NamespaceWriter.Suspended,
            }
        );
        editor.SetLock(state with { Writers = [.. suspended] });
        editor.FenceReaders(source);
    }

    public static void CopyLock(CatalogEditor editor, CatalogVolume source, CatalogVolume copy)
    {
        NamespaceState state = editor.GetLock(source);
        editor.SetLock(
            new NamespaceState(copy.Key.Namespace) { Writers = state.Writers, PreviousServers = state.PreviousServers }
        );
    }

    /// <summary>Releases the lock of a process whose job is complete.</summary>
    public static void ReleaseLock(CatalogEditor editor, CatalogVolume volume, NamespaceWriter writer)
    {
        NamespaceState state = editor.GetLock(volume);
        editor.SetLock(state with { Writers = state.Writers.Remove(writer) });
    }
}
