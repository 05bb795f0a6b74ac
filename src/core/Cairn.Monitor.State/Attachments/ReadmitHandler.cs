using Cairn.Maps.Auth;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Attachments;

/// <summary>
/// Deletes the records for which remote or named NBD clients are refused a volume. Such a client looks the same after a
/// restart, so only a person can state that it has been stopped. The same applies to a revoked device, and to the
/// fenced device of a silent host, whose records prevent migrations.
/// </summary>
internal static class ReadmitHandler
{
    /// <returns>The result message.</returns>
    public static string Readmit(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Use, "readmit the clients of this volume");
        editor.Reply.Id = volume.Record.Id;

        // Just after a monitor recovery, all guests look as if they were not connected.
        editor.RequireKnownUsers(volume.Pool);
        List<Attachment> guests = [.. Forget(editor, volume, NeedsConfirmedStop)];

        string path = editor.GetPath(volume);
        guests.AddRange(ReleaseExportName(editor, volume, path));
        if (guests.Count > 0 && !command.Readmit.Confirm)
        {
            string names = string.Join(", ", guests.Select(DescribeGuest));
            throw new VolumeRefusedException(
                ErrorCode.ConfirmationRequired,
                $"a client that is still running would corrupt volume '{path}' with its stale cache; "
                    + $"add --yes-i-really-mean-it once you have stopped the following {guests.Count} client(s): {names}"
            );
        }

        editor.Reply.Readmitted = (uint)guests.Count;
        return $"readmitted {guests.Count} client(s) of volume '{path}'";
    }

    private static bool NeedsConfirmedStop(Attachment attachment)
    {
        if (attachment.IsStaleDevice)
        {
            return attachment.Unattended;
        }

        return attachment.HidesRestarts && (attachment.Fenced || attachment.IsRevoked);
    }

    private static string DescribeGuest(Attachment attachment) =>
        attachment.IsDevice ? $"the device on {attachment.Client.Host}" : $"'{attachment.Guest.Name}'";

    /// <summary>Forgets the guests that had another volume open under the name that this volume has now.</summary>
    /// <returns>The deleted records.</returns>
    private static List<Attachment> ReleaseExportName(CatalogEditor editor, CatalogVolume volume, string path)
    {
        bool HasName(Attachment attachment) => attachment.HidesRestarts && attachment.ExportName == path;

        List<Attachment> guests = [.. ForgetOrphans(editor, HasName)];
        foreach (VolumeKey key in editor.Catalog.Exports.GetValueOrDefault(path, []).Remove(volume.Key))
        {
            CatalogVolume former = editor.Catalog.Find(key)!;
            if (!former.Attachments.Any(HasName))
            {
                continue;
            }

            editor.Require(VolumeAccess.Use, key.Pool, key.Id, "readmit the clients of the volume that had this name");
            editor.RequireKnownUsers(key.Pool);
            guests.AddRange(Forget(editor, former, HasName));
        }

        return guests;
    }

    /// <summary>
    /// Deletes records of volumes that no longer exist. Such a volume may have been moved to any pool before, so the
    /// rights to its former name do not suffice.
    /// </summary>
    /// <returns>The deleted records.</returns>
    private static Attachment[] ForgetOrphans(CatalogEditor editor, Predicate<Attachment> isSelected)
    {
        Attachment[] orphans = [.. editor.Catalog.Orphans.All.Where(a => isSelected(a))];
        Attachment? foreign = orphans.FirstOrDefault(a => a.Entity != editor.Entity);
        if (foreign is not null && !editor.Map.Pools.Keys.All(pool => editor.Allows(VolumeAccess.Use, pool, id: null)))
        {
            throw new VolumeRefusedException(
                ErrorCode.PermissionDenied,
                $"only an administrator or {foreign.Entity} can readmit the NBD clients of a purged volume that had "
                    + "this name; alternatively, give the new client another guest name"
            );
        }

        editor.EditCatalog(catalog => catalog.WithOrphans(catalog.Orphans.Without(isSelected)));
        return orphans;
    }

    /// <summary>Deletes the selected records, unless one of their guests seems to be running.</summary>
    /// <returns>The deleted records.</returns>
    private static Attachment[] Forget(CatalogEditor editor, CatalogVolume volume, Func<Attachment, bool> isSelected)
    {
        string path = editor.GetPath(volume);
        Attachment? connected = volume.Attended.FirstOrDefault(isSelected);
        if (connected is not null)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeInUse,
                $"cannot readmit the NBD client '{connected.Guest.Name}': it still has volume '{path}' open; "
                    + "stop it and wait a minute, or give the new client another guest name"
            );
        }

        Attachment? writer = volume.Attachments.FirstOrDefault(a => a.IsWriter && isSelected(a));
        if (writer is not null)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeInUse,
                $"cannot readmit the NBD client '{writer.Guest.Name}': it has the lock on volume '{path}', and may "
                    + $"return; if it has exited, first run 'cairn volume break-lock {path}'"
            );
        }

        editor.Detach(volume, isSelected);
        return [.. volume.Attachments.Where(isSelected)];
    }
}
