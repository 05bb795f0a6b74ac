using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Conversion;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Attachments;

/// <summary>Records that a process has stopped serving its attachments, by its own command or by silence.</summary>
internal static class DetachHandler
{
    /// <summary>Deletes attachments of the caller, or leaves them for a guest that may return.</summary>
    /// <returns>An empty result message.</returns>
    public static string Close(CatalogEditor editor, VolumeCommand command)
    {
        VolumeClose close = command.Close;
        bool IsSelected(Attachment attachment) =>
            close.Guest is null
                ? AttachHandler.IsSame(editor, command, attachment)
                : close.Guest.Equals(attachment.Guest) && attachment.Entity == editor.Entity;

        if (close.Guest is null)
        {
            editor.ClosedHandle = new HandleKey(editor.Entity, command.Client.Id, command.Handle);
        }

        IEnumerable<VolumeKey> keys = command.Volumes.Select(t => editor.Catalog.Follow(new VolumeKey(t.Pool, t.Id)));
        bool isAnyVolumeMissing = false;
        foreach (VolumeKey key in keys.Distinct())
        {
            CatalogVolume? volume = editor.Catalog.Find(key);
            if (volume is null)
            {
                isAnyVolumeMissing = true;
                continue;
            }

            CloseOnVolume(editor, volume, close, IsSelected);
        }

        if (isAnyVolumeMissing && !close.KeepsGuest)
        {
            editor.EditCatalog(catalog => catalog.WithOrphans(catalog.Orphans.Without(IsSelected)));
        }

        return "";
    }

    /// <summary>
    /// Marks the attachments of a process that has stopped sending heartbeats as unattended, or only those that run
    /// jobs. A writer keeps its lock until another holder needs it, because it may only be cut off from the monitors.
    /// </summary>
    public static ChangeResult Expire(Draft draft, HandlesExpired expired)
    {
        if (draft.IsFromRelease01)
        {
            return LegacyHandles.Expire(draft, expired);
        }

        VolumeSession session = new(expired.Entity, expired.Client);
        bool IsExpired(Attachment attachment) =>
            VolumeSession.Of(attachment) == session && (attachment.RunsJob || !expired.JobsOnly);

        return CatalogEditor.RunAsMonitor(draft, editor =>
        {
            foreach (VolumeKey key in editor.Catalog.Sessions.GetValueOrDefault(session, []))
            {
                CatalogVolume volume = editor.Catalog.Find(key)!;
                editor.ChangeAttachments(volume, IsExpired, AttachmentChanges.AsUnattended);
            }
        });
    }

    private static void CloseOnVolume(
        CatalogEditor editor,
        CatalogVolume volume,
        VolumeClose close,
        Func<Attachment, bool> isSelected
    )
    {
        Attachment? attachment = volume.Attachments.FirstOrDefault(isSelected);
        if (attachment is null)
        {
            return;
        }

        if (close.KeepsGuest && attachment.Guest is not null)
        {
            editor.ChangeAttachments(volume, isSelected, Abandon);
        }
        else
        {
            editor.Detach(volume, isSelected);
        }
    }

    /// <summary>A writer is suspended, which shows that its server no longer writes for it.</summary>
    private static Attachment Abandon(Attachment attachment) =>
        attachment.IsWriter ? attachment.AsSuspended().AsUnattended() : attachment.AsUnattended();
}
