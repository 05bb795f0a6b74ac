using Cairn.Maps.Auth;
using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Conversion;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Attachments;

/// <summary>
/// Creates attachments, and gives a guest its attachment back when it returns through another process. Attaching never
/// conflicts with other holders, because a new attachment can only read.
/// </summary>
internal static class AttachHandler
{
    /// <summary>The limits are per entity, so that one client cannot keep others from opening a volume.</summary>
    private const int MaxAttachments = 100_000;

    /// <summary>This exceeds the connections of an NBD server, so that one of its clients cannot use up all.</summary>
    private const int MaxAttendedPerVolume = 2500;

    /// <summary>Attaches the caller or its guest to a volume or to one of its snapshots.</summary>
    /// <param name="stamp">See <see cref="Attachment.OpenStamp"/>. It is 0 for a command without a session.</param>
    /// <returns>An empty result message. The attachment is described in the reply.</returns>
    public static string Open(CatalogEditor editor, VolumeCommand command, ulong stamp)
    {
        CatalogVolume volume = FindVolumeToOpen(editor, command);
        editor.RequireDataAccess(volume);
        ulong snapshot = FindSnapshotToOpen(editor, command, volume);
        Attachment attachment = CreateAttachment(editor, command, snapshot);
        attachment.OpenStamp = attachment.Guest is null ? 0 : stamp;
        if (command.Open.HasOpenedVersion)
        {
            RegisterAgain(editor, command, volume, attachment);
        }
        else
        {
            OpenNew(editor, command, volume, attachment);
        }

        return "";
    }

    /// <summary>Returns why a handle can never be used again, or null if it is valid.</summary>
    /// <param name="attachment">The handle's attachment, or null if the catalog has none.</param>
    /// <param name="confirmedVersion">See <see cref="HandleReport.KnownVersion"/>.</param>
    public static string? GetRevocation(
        CatalogView view,
        CatalogVolume? volume,
        Attachment? attachment,
        ulong snapshot,
        ulong confirmedVersion
    )
    {
        if (volume is null)
        {
            return "the volume has been removed";
        }

        if (volume.Record.Trash is not null)
        {
            return $"volume '{volume.Record.Name}' has been removed";
        }

        if (attachment is { IsRevoked: true })
        {
            return attachment.Revocation;
        }

        if (snapshot != 0)
        {
            bool exists = view.GetSnapshots(volume).Contains(snapshot);
            return exists ? null : $"the snapshot of volume '{view.GetPath(volume)}' has been removed";
        }

        // An attachment that was forgotten, or rebuilt after a recovery, does not show whether it has been revoked.
        bool hasKnownHistory = attachment is { OpenedVersion: > 0 };
        if (hasKnownHistory || confirmedVersion >= volume.Record.ValidFrom)
        {
            return null;
        }

        if (volume.LastRevocation.Length > 0)
        {
            return volume.LastRevocation;
        }

        return $"volume '{volume.Record.Name}' was restored, shrunk, overwritten by an import or removed "
            + "after it was opened, or a host was fenced from it";
    }

    /// <summary>Whether this is the attachment that the command refers to.</summary>
    public static bool IsSame(CatalogView view, VolumeCommand command, Attachment attachment) =>
        attachment.Number == command.Handle
        && attachment.Client.Id == command.Client.Id
        && attachment.Entity == view.Entity;

    /// <summary>
    /// Records that the caller has a volume open: completes the attachment, adds it to the volume, and describes it in the
    /// reply.
    /// </summary>
    /// <param name="openedVersion">In the log of release 0.1, the version at which it was first opened.</param>
    /// <returns>The stored volume.</returns>
    public static CatalogVolume Register(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        Attachment attachment,
        ulong? openedVersion = null
    )
    {
        RequireCapacity(editor, volume);
        if (attachment.Writable)
        {
            volume = EndFormattingUnlessHost(editor, volume);
        }

        SetIdentity(editor, command, attachment);
        attachment.OpenedVersion = openedVersion ?? volume.Record.Version;
        DescribeInReply(editor, volume, attachment);
        return editor.Put(volume with { Attachments = volume.Attachments.Add(attachment) });
    }

    /// <summary>
    /// Clears the mark that a host has started mkfs and not finished it, unless the volume is published to the caller.
    /// What any other client writes is a user's data, which must not be taken for the remains of that mkfs.
    /// </summary>
    /// <returns>The stored volume.</returns>
    private static CatalogVolume EndFormattingUnlessHost(CatalogEditor editor, CatalogVolume volume)
    {
        if (!volume.Record.Formatting)
        {
            return volume;
        }

        bool isPublishedToCaller = editor.FindPublication(volume) is not null;
        return isPublishedToCaller ? volume : editor.Update(volume, static r => r.Formatting = false);
    }

    private static void DescribeInReply(CatalogEditor editor, CatalogVolume volume, Attachment attachment)
    {
        // All commands of a log entry share the next map epoch, and a later one may invalidate the attachment. So the
        // attachment is confirmed only for the epoch before this entry.
        editor.Reply.VerifiedEpoch = editor.Draft.PreviousMap.Epoch.Value;
        editor.Reply.OpenedVersion = attachment.OpenedVersion;
        editor.Reply.Id = volume.Record.Id;
        editor.Reply.Snapshot = attachment.Snapshot;
    }

    /// <summary>Records in an attachment who opened it, under which number, and when.</summary>
    private static void SetIdentity(CatalogEditor editor, VolumeCommand command, Attachment attachment)
    {
        // Copy only the known fields. The caller's message may have unknown fields of any size, which must not enter
        // the replicated state.
        attachment.Client = new VolumeClientInfo
        {
            Id = command.Client.Id,
            Host = command.Client.Host,
            Process = command.Client.Process,
            FollowsMoves = command.Client.FollowsMoves,
        };
        attachment.Entity = editor.Entity;
        attachment.Number = command.Handle;
        attachment.Operation = command.Attempt?.Id ?? 0;
        attachment.SinceUnixMs = editor.Draft.StampUnixMs;
    }

    /// <summary>Finds the command's volume. A publication gives access to it, but not to its snapshots.</summary>
    public static CatalogVolume FindVolumeToOpen(CatalogView view, VolumeCommand command)
    {
        VolumeAccess needed = command.Open.Writable ? VolumeAccess.Use : VolumeAccess.Read;
        bool opensCurrentContent = command.Snapshot.Length == 0;
        return view.Find(command.Volumes[0], needed, "open this volume", orIfPublished: opensCurrentContent);
    }

    /// <summary>
    /// Returns the command's snapshot, or 0 for the current content, which cannot be opened while a move has paused it.
    /// </summary>
    public static ulong FindSnapshotToOpen(CatalogEditor editor, VolumeCommand command, CatalogVolume volume)
    {
        ulong? pinned = JobOperations.FindPinnedSnapshot(editor, command, volume);
        if (pinned is not null)
        {
            return pinned.Value;
        }

        ulong snapshot = command.Snapshot.Length > 0 ? editor.FindSnapshot(volume, command.Snapshot) : 0;
        if (snapshot == 0 && volume.Pace is { Paused: true })
        {
            throw new VolumeRefusedException(ErrorCode.VolumeBusy, $"volume '{editor.GetPath(volume)}' is being moved");
        }

        return snapshot;
    }

    /// <summary>Requires that a new attachment can use its content, and that the caller has access to it.</summary>
    public static void RequireCanOpen(CatalogEditor editor, CatalogVolume volume, Attachment attachment)
    {
        if (attachment.Snapshot == 0)
        {
            editor.RequireConsistent(volume);
        }

        editor.RequireReadable(volume, attachment.Snapshot, isWrite: attachment.Writable);
    }

    /// <summary>Copies only known fields, because the caller's message may have unknown ones of any size.</summary>
    private static Attachment CreateAttachment(CatalogEditor editor, VolumeCommand command, ulong snapshot)
    {
        VolumeOpen open = command.Open;
        Attachment attachment = new()
        {
            Snapshot = snapshot,
            Writable = open.Writable && snapshot == 0,
            Shared = open.Shared,
        };
        SetIdentity(editor, command, attachment);
        if (open.Guest is not null)
        {
            attachment.Guest = new GuestId
            {
                Kind = open.Guest.Kind,
                Endpoint = open.Guest.Endpoint,
                Name = open.Guest.Name,
                Remote = open.Guest.Remote,
                Origin = open.Guest.Origin,
                ChosenName = open.Guest.ChosenName,
            };
            attachment.ExportName = open.ExportName;
        }

        return attachment;
    }

    private static void OpenNew(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        Attachment attachment
    )
    {
        RequireCanOpen(editor, volume, attachment);
        RequireNotOvertaken(editor, volume, attachment);
        volume = editor.Detach(volume, a => IsSame(editor, command, a));
        if (attachment.IsDevice && !command.Open.Resuming)
        {
            volume = DetachEarlierDevices(editor, volume, attachment);
        }

        Attachment[] ofGuest = FindOthersOfGuest(editor, volume, attachment);
        Attachment[] history = ofGuest.Length > 0 ? ofGuest : FindFormerIdentities(editor, volume, attachment);
        string? revocation = history.FirstOrDefault(static a => a.IsRevoked)?.Revocation;
        VolumeRefusedException.ThrowIf(revocation, ErrorCode.VolumeInvalidated);

        // If an unnamed guest has had several connections, the one that returns first continues as the writer.
        Attachment? earlier = ofGuest.Where(a => IsReplacedBy(a, attachment)).MaxBy(static a => a.IsWriter);
        if (earlier is not null)
        {
            TakeState(attachment, from: GetStateAfterReturn(earlier, ofGuest));
        }
        else if (command.Open.Resuming && attachment.IsNbdClient)
        {
            throw new VolumeRefusedException(ErrorCode.VolumeNotAttached, "the guest has closed the volume");
        }
        else if (command.Open.Incoming && !attachment.Writable)
        {
            // The record is created only after this check, so a reader that has one is reconnecting, and needs no source.
            MigrationSource.Require(volume.Attachments, attachment, editor.GetPath(volume));
        }

        Replace(editor, command, volume, earlier, attachment);
    }

    /// <summary>
    /// The last command of a killed server may arrive late, and must not take a guest from the next server. A server
    /// that is still running repeats the refused command with a newer stamp.
    /// </summary>
    private static void RequireNotOvertaken(CatalogView view, CatalogVolume volume, Attachment attachment)
    {
        bool MayBeOfNextServer(Attachment other) =>
            !other.HasSameProcess(attachment) && other.OpenStamp >= attachment.OpenStamp;

        if (attachment.OpenStamp != 0 && FindOthersOfGuest(view, volume, attachment).Any(MayBeOfNextServer))
        {
            throw new VolumeRefusedException(ErrorCode.VolumeBusy, "another server has just taken over this client");
        }
    }

    private static Attachment GetStateAfterReturn(Attachment earlier, Attachment[] ofGuest)
    {
        if (!earlier.IsWriter)
        {
            return earlier;
        }

        // If two programs look like one guest, and one of them is fenced, it is unknown which has returned. Otherwise
        // the writer only needs a new generation, because its previous server may have writes in flight.
        return ofGuest.Any(static a => a.Fenced) ? earlier.AsFenced() : earlier.AsSuspended();
    }

    /// <summary>Registers a handle that its process still has open, unless it has been revoked or replaced.</summary>
    private static void RegisterAgain(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        Attachment attachment
    )
    {
        VolumeOpen open = command.Open;
        Attachment? earlier = volume.Attachments.FirstOrDefault(a => IsSame(editor, command, a));
        string? revocation = GetRevocation(editor, volume, earlier, attachment.Snapshot, open.OpenedVersion);
        VolumeRefusedException.ThrowIf(revocation, ErrorCode.VolumeInvalidated);

        if (earlier is not null)
        {
            TakeState(attachment, from: earlier);
        }
        else if (FindOthersOfGuest(editor, volume, attachment).Any(a => !a.Unattended && IsReplacedBy(a, attachment)))
        {
            throw new VolumeRefusedException(ErrorCode.VolumeInvalidated, "another server has taken over this client");
        }

        // A reader that was rebuilt after a recovery comes from the volume directory, which may be outdated.
        bool mayLackFence = earlier is null or { OpenedVersion: 0, Mode: AttachmentMode.Read };
        if (mayLackFence && open.Fenced && editor.Allows(VolumeAccess.Use, volume.Pool, volume.Record.Id))
        {
            // If a remote guest is the writer, this handle has lost the lock to that guest's own next connection.
            bool isGuestWriter = FindOthersOfGuest(editor, volume, attachment)
                .Any(static a => a.IsWriter && a.Guest.Remote);
            attachment = isGuestWriter ? attachment.AsLostConnection() : attachment.AsFenced();
        }

        attachment.RunsJob = open.RunsJob && open.Writable && volume.Record.Job is not null;
        Replace(editor, command, volume, earlier, attachment);
    }

    /// <summary>A host has one device for each volume, and a new device has cached nothing.</summary>
    private static CatalogVolume DetachEarlierDevices(CatalogEditor editor, CatalogVolume volume, Attachment device) =>
        editor.Detach(volume, a => IsEarlierDevice(a, device) && MayServe(editor, volume.Key, a));

    private static bool IsEarlierDevice(Attachment other, Attachment device)
    {
        if (!other.IsDevice || other.Guest.Endpoint != device.Guest.Endpoint || other.Snapshot != device.Snapshot)
        {
            return false;
        }

        if (other.Unattended)
        {
            return true;
        }

        // Two calls may be attaching the volume in different modes at once. Their server then refuses one of them.
        if (other.HasSameProcess(device))
        {
            return IsReplacedBy(other, device);
        }

        // A host that has just rebooted still has its name. One that was cloned from the same image has another.
        return other.HasSameGuest(device) || other.Client.Host == device.Client.Host;
    }

    /// <summary>Returns the attachments that the same guest already has to the same content.</summary>
    private static Attachment[] FindOthersOfGuest(CatalogView view, CatalogVolume volume, Attachment attachment) =>
        volume
            .Attachments.Where(a => a.HasSameGuest(attachment) && a.Snapshot == attachment.Snapshot)
            .Where(a => MayServe(view, volume.Key, a))
            .ToArray();

    /// <summary>Returns the attachments that the guest may have had at another address or server.</summary>
    private static Attachment[] FindFormerIdentities(CatalogView view, CatalogVolume volume, Attachment attachment) =>
        volume
            .Attachments.Where(a => a.MayHaveBecome(attachment) && a.Snapshot == attachment.Snapshot)
            .Where(a => MayServe(view, volume.Key, a))
            .ToArray();

    /// <summary>
    /// Whether the caller may continue to serve a guest. A server can be restarted with another key. Both keys must be
    /// able to write to the volume, so that neither can do more harm to the other than by breaking the lock.
    /// </summary>
    private static bool MayServe(CatalogView view, VolumeKey volume, Attachment attachment)
    {
        bool hasHadLock = attachment.Mode != AttachmentMode.Read || attachment.Fenced;
        return attachment.Entity == view.Entity
            || (hasHadLock && view.Allows(VolumeAccess.Use, volume.Pool, volume.Id));
    }

    /// <summary>Whether a guest's new attachment continues an earlier one, instead of existing beside it.</summary>
    private static bool IsReplacedBy(Attachment earlier, Attachment attachment)
    {
        if (earlier.Writable != attachment.Writable || earlier.Shared != attachment.Shared)
        {
            return false;
        }

        return !attachment.IsSeparateConnectionFrom(earlier);
    }

    /// <summary>Copies the mode, and the fields on which its grant was based, to an attachment that is not stored.</summary>
    private static void TakeState(Attachment attachment, Attachment from)
    {
        attachment.Guest = from.Guest;
        attachment.Snapshot = from.Snapshot;
        attachment.OwnsSnapshot = from.OwnsSnapshot;
        attachment.Writable = from.Writable;
        attachment.Shared = from.Shared;
        attachment.Mode = from.Mode;
        attachment.Generation = from.Generation;
        attachment.LockedUnixMs = from.LockedUnixMs;
        attachment.Fenced = from.Fenced;
    }

    /// <summary>Stores an attachment in place of an earlier one, if any, without releasing a lock in between.</summary>
    private static void Replace(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        Attachment? earlier,
        Attachment attachment
    )
    {
        if (!editor.Draft.IsFromRelease01)
        {
            editor.Catalog.AttachmentBudget.RequireRoom(attachment, replaced: earlier);
        }

        if (earlier is not null)
        {
            volume = editor.Put(volume with { Attachments = volume.Attachments.Remove(earlier) });
        }

        volume = Register(editor, command, volume, attachment);
        editor.SetAttachments(volume, volume.Attachments);
        editor.Reply.Mode = attachment.Mode;
        editor.Reply.Fenced = attachment.Fenced;
        editor.Reply.Continued = earlier is not null;
        editor.Reply.WasAttended = earlier is { Unattended: false };
    }

    private static void RequireCapacity(CatalogEditor editor, CatalogVolume volume)
    {
        if (editor.Draft.IsFromRelease01)
        {
            LegacyHandles.RequireHandleCapacity(editor, volume);
            return;
        }

        string entity = editor.Entity;
        int total =
            editor.Catalog.AttendedCounts.GetValueOrDefault(entity)
            + editor.Catalog.UnattendedCounts.GetValueOrDefault(entity);
        int onVolume = volume.Attended.Count(a => a.Entity == entity);
        if (total >= MaxAttachments || onVolume >= MaxAttendedPerVolume)
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"{entity} has too many attachments (maximum {MaxAttachments} in total and {MaxAttendedPerVolume} per volume)"
            );
        }
    }
}
