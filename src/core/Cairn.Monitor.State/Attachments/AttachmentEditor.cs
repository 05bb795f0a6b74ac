using System.Collections.Immutable;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Conversion;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Attachments;

/// <summary>
/// Stores changes to the attachments of a volume, together with their projection in the map. Each method returns the
/// stored volume.
/// </summary>
internal static class AttachmentEditor
{
    /// <summary>
    /// A guest whose host has crashed never detaches, so the oldest unattended records are forgotten. The limit applies
    /// to each entity on each volume, and separately to fenced guests, so that no reader can displace their records.
    /// </summary>
    private const int MaxAbsentGuests = 64;

    /// <summary>Replaces the attachments of a volume.</summary>
    public static CatalogVolume SetAttachments(
        this CatalogEditor editor,
        CatalogVolume volume,
        IEnumerable<Attachment> attachments
    )
    {
        ImmutableArray<Attachment> kept = ForgetOldestAbsentGuests([.. attachments.Where(IsWorthKeeping)]);
        kept = HandOverIfFree(kept, editor.Draft.StampUnixMs);

        HashSet<ulong> ownedSnapshots = [.. kept.Where(static a => a.OwnsSnapshot).Select(static a => a.Snapshot)];
        Attachment[] formerOwners =
        [
            .. volume.Attachments.Where(a => a.OwnsSnapshot && !ownedSnapshots.Contains(a.Snapshot)),
        ];

        volume = editor.Put(volume with { Attachments = kept });
        AttachmentProjection.Update(editor, volume);
        return editor.RemoveOwnedSnapshots(volume, formerOwners);
    }

    public static CatalogVolume ChangeAttachments(
        this CatalogEditor editor,
        CatalogVolume volume,
        Func<Attachment, bool> isSelected,
        Func<Attachment, Attachment> change
    ) => editor.SetAttachments(volume, volume.Attachments.Select(a => isSelected(a) ? change(a) : a));

    /// <summary>Deletes attachments that their holders no longer need.</summary>
    public static CatalogVolume Detach(
        this CatalogEditor editor,
        CatalogVolume volume,
        Func<Attachment, bool> isSelected
    )
    {
        if (editor.Draft.IsFromRelease01)
        {
            return editor.DropHandles(volume, isSelected);
        }

        return editor.SetAttachments(volume, volume.Attachments.Where(a => !isSelected(a)));
    }

    /// <summary>Revokes the attachments to snapshots that are about to disappear.</summary>
    public static CatalogVolume RevokeSnapshotReaders(
        this CatalogEditor editor,
        CatalogVolume volume,
        Func<ulong, bool> isDisappearing
    )
    {
        bool IsAffected(Attachment attachment) => attachment.Snapshot != 0 && isDisappearing(attachment.Snapshot);

        if (editor.Draft.IsFromRelease01)
        {
            return editor.DropHandles(volume, IsAffected);
        }

        string reason = $"the snapshot of volume '{editor.GetPath(volume)}' has been removed";
        return editor.ChangeAttachments(volume, IsAffected, a => a.AsRevoked(reason));
    }

    /// <summary>Revokes every attachment to the current content, which is about to be replaced or removed.</summary>
    public static CatalogVolume RevokeAll(this CatalogEditor editor, CatalogVolume volume)
    {
        if (editor.Draft.IsFromRelease01)
        {
            return editor.Invalidate(volume);
        }

        string name = volume.Record.Name;
        string reason =
            $"volume '{name}' was restored, shrunk, overwritten by an import or removed after it was opened";
        return editor.Revoke(volume, static a => a.Snapshot == 0, reason);
    }

    /// <summary>
    /// Revokes the selected attachments, and also all that the monitors have forgotten, because those may belong to the
    /// same holders. The reply reports whether the caller must wait for their leases to expire.
    /// </summary>
    public static CatalogVolume Revoke(
        this CatalogEditor editor,
        CatalogVolume volume,
        Func<Attachment, bool> isSelected,
        string reason
    )
    {
        int leases = HandleLeases.CountForRevocation(editor, volume, isSelected);
        editor.Reply.Evicted = Math.Max(editor.Reply.Evicted, (uint)leases);

        editor.FenceReaders(volume);
        volume = editor.Update(volume with { LastRevocation = reason }, static record =>
            record.ValidFrom = record.Version
        );
        return editor.ChangeAttachments(volume, isSelected, a => a.AsRevoked(reason));
    }

    /// <summary>Fences all writers. They count as open again, as readers, only if their processes respond.</summary>
    public static CatalogVolume BreakLock(this CatalogEditor editor, CatalogVolume volume) =>
        editor.ChangeAttachments(volume, static a => a.IsWriter, static a => a.AsFenced().AsUnattended());

    /// <summary>
    /// A reader that is its own holder needs no record while it is silent. If its process is still running, it knows
    /// what it had open, and registers again.
    /// </summary>
    private static bool IsWorthKeeping(Attachment attachment)
    {
        bool outlivesProcess = attachment.Guest is not null || attachment.Publication is not null;
        return outlivesProcess || attachment.IsWriter || !attachment.Unattended;
    }

    private static ImmutableArray<Attachment> ForgetOldestAbsentGuests(ImmutableArray<Attachment> attachments)
    {
        IEnumerable<Attachment> absent = attachments.Where(static a =>
            a.Guest is not null && a.Unattended && !a.IsWriter
        );
        IEnumerable<Attachment> excess = absent
            .GroupBy(static a => (a.Entity, a.Fenced))
            .SelectMany(static oldestFirst => oldestFirst.SkipLast(MaxAbsentGuests));
        return attachments.RemoveRange(excess, ReferenceEqualityComparer.Instance);
    }

    /// <summary>When the source of a migration leaves, its successor owns the lock in the same step.</summary>
    private static ImmutableArray<Attachment> HandOverIfFree(ImmutableArray<Attachment> attachments, long nowUnixMs)
    {
        Attachment? successor = attachments.FirstOrDefault(static a => a.IsIncoming && !a.Unattended);
        if (successor is null || attachments.Any(static a => a.IsWriter))
        {
            return attachments;
        }

        return attachments.Replace(successor, successor.AsWriter(Attachment.SuspendedGeneration, nowUnixMs));
    }
}
