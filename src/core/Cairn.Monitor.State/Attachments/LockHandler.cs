using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Attachments;

/// <summary>Handles the commands that acquire and break the exclusive lock of a volume.</summary>
internal static class LockHandler
{
    /// <summary>Changes the mode of the caller's attachment, if <see cref="AttachmentPolicy"/> allows that.</summary>
    /// <returns>The result message.</returns>
    public static string Acquire(CatalogEditor editor, VolumeCommand command)
    {
        LockIntent intent = command.Acquire.Intent;
        (CatalogVolume volume, Attachment requester) = FindRequester(editor, command);
        string path = editor.GetPath(volume);
        if (intent == LockIntent.Succeed && !requester.Writable)
        {
            MigrationSource.Require(volume.Attachments, requester, path);
            return DescribeGrant(intent, path);
        }

        RequireValidRequest(requester, intent);
        RequireWriteAccess(editor, volume);
        if (DependsOnAttendance(volume, requester, intent))
        {
            editor.RequireKnownOwners(volume);
        }

        AttachmentPolicy policy = new(volume.Attachments, volume.Record.StrictLock, path);
        List<Attachment> granted = policy.Acquire(
            requester,
            intent,
            editor.Draft.NextEpoch.Value,
            editor.Draft.StampUnixMs
        );
        if (intent != LockIntent.Succeed)
        {
            volume = HandleLeases.EndForNewOwner(editor, volume, requester);
        }

        OsdMap mapBefore = editor.Map;
        NamespaceState lockBefore = editor.GetLock(volume);
        editor.SetAttachments(volume, granted);
        if (!requester.IsWriter && !MapBudget.AllowsLockChange(mapBefore, lockBefore, editor.GetLock(volume)))
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"too many volumes in pool '{editor.GetPoolName(volume.Pool)}' are locked for writing"
            );
        }

        return DescribeGrant(intent, path);
    }

    /// <summary>Fences the writers of a volume, or revokes the attachments of the host that the command names.</summary>
    /// <returns>The result message.</returns>
    public static string BreakLock(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Use, "break the lock of this volume");
        editor.Reply.Id = volume.Record.Id;
        if (command.BreakLock.Host.Length > 0)
        {
            return FenceHost(editor, volume, command.BreakLock.Host);
        }

        string path = editor.GetPath(volume);
        if (volume.Attachments.Any(static a => a.IsWriter))
        {
            editor.BreakLock(volume);
            return $"broke the lock on volume '{path}'";
        }

        return $"volume '{path}' was not locked";
    }

    /// <summary>
    /// Finds the caller's attachment. If it is not ready, the caller must send a heartbeat to find out whether to
    /// register again, to follow a move, to wait or to give up.
    /// </summary>
    private static (CatalogVolume Volume, Attachment Requester) FindRequester(CatalogView view, VolumeCommand command)
    {
        VolumeTarget target = command.Volumes[0];
        CatalogVolume? volume = view.Catalog.Find(new VolumeKey(target.Pool, target.Id));
        Attachment? requester = volume?.Attended.FirstOrDefault(a => AttachHandler.IsSame(view, command, a));
        if (volume is null || requester is null || view.IsLoading(target.Pool))
        {
            throw new VolumeRefusedException(
                ErrorCode.ConcurrentChange,
                "the monitors do not list this client as attached to the volume"
            );
        }

        if (volume.Pace is { Paused: true })
        {
            throw new VolumeRefusedException(ErrorCode.VolumeBusy, "the volume is being moved to another pool");
        }

        return (volume, requester);
    }

    private static string DescribeGrant(LockIntent intent, string path) =>
        intent == LockIntent.Succeed
            ? $"the virtual machine can migrate with volume '{path}'"
            : $"acquired the lock on volume '{path}'";

    private static void RequireValidRequest(Attachment requester, LockIntent intent)
    {
        if (!requester.Writable)
        {
            throw new VolumeRefusedException(ErrorCode.VolumeReadOnly, "the volume is open read-only");
        }

        if (!Enum.IsDefined(intent) || (intent == LockIntent.Borrow && !requester.RunsJob))
        {
            throw new VolumeRefusedException(
                ErrorCode.InvalidArgument,
                $"this attachment cannot have the lock intent {intent}"
            );
        }
    }

    /// <summary>The caller's capabilities or its publication may have changed since it opened the volume.</summary>
    private static void RequireWriteAccess(CatalogView view, CatalogVolume volume)
    {
        if (view.FindPublication(volume) is { ReadOnly: false })
        {
            return;
        }

        view.Require(VolumeAccess.Use, volume.Pool, volume.Record.Id, "write to this volume");
        view.RequireObjectAccess(volume, Access.Read | Access.Write);
    }

    /// <summary>Whether the decision depends on which writers are running, which recovered monitors do not know.</summary>
    private static bool DependsOnAttendance(CatalogVolume volume, Attachment requester, LockIntent intent)
    {
        if (requester.IsWriter || !volume.Attachments.Any(static a => a.IsWriter && a.Unattended))
        {
            return false;
        }

        return volume.Record.StrictLock || intent != LockIntent.TakeOver;
    }

    /// <summary>Revokes the attachments of a host or entity. It keeps its publication, and can attach again.</summary>
    private static string FenceHost(CatalogEditor editor, CatalogVolume volume, string host)
    {
        editor.Require(VolumeAccess.Manage, volume.Pool, volume.Record.Id, "fence a host");

        // An attachment to a snapshot is affected only if it owns that (temporary) snapshot.
        bool IsToBeFenced(Attachment attachment)
        {
            bool isOnHost = attachment.Client.Host == host || attachment.Entity == host;
            return isOnHost && attachment.Publication is null && (attachment.Snapshot == 0 || attachment.OwnsSnapshot);
        }

        editor.Revoke(
            volume,
            IsToBeFenced,
            $"{host} was fenced from volume '{volume.Record.Name}' after opening the volume"
        );
        return $"fenced {host} from volume '{editor.GetPath(volume)}' ({editor.Reply.Evicted} open handle(s))";
    }
}
