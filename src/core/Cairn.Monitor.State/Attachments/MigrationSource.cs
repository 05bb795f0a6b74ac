using System.Collections.Immutable;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Attachments;

/// <summary>
/// Finds the guest whose cache the destination of a live migration brings. Exclusive, shared and read-only disks are
/// all checked, or a guest that has been fenced could pass for a new one by migrating. In case of doubt the migration is
/// refused, which only leaves the virtual machine where it is.
/// </summary>
internal static class MigrationSource
{
    /// <param name="path">The volume's POOL/NAME, for messages.</param>
    /// <exception cref="VolumeRefusedException">There is no source, or it may have been fenced.</exception>
    public static Attachment Find(ImmutableArray<Attachment> attachments, Attachment destination, string path)
    {
        Attachment[] others = [.. attachments.Remove(destination).Where(a => a.Snapshot == destination.Snapshot)];
        bool hasGuestName = destination.Guest?.ChosenName.Length > 0;
        if (hasGuestName)
        {
            return FindByName(others, destination, path);
        }

        RequireNoStaleDevice(attachments, destination, path);
        return FindForDevice(others, destination, path);
    }

    /// <summary>Checks the source of a read-only disk, which has no lock to hand over.</summary>
    /// <inheritdoc cref="Find"/>
    public static void RequireCurrentReader(ImmutableArray<Attachment> attachments, Attachment destination, string path)
    {
        if (!destination.IsNbdClient)
        {
            Find(attachments, destination, path);
            return;
        }

        // An NBD reader needs no running source. Its record may have been dropped since its migration, and its
        // reconnect then looks like another migration.
        Attachment? stale = attachments
            .Where(a => a.Guest?.ChosenName == destination.Guest.ChosenName && a.ExportName == destination.ExportName)
            .FirstOrDefault(a => a.IsRevoked || a.Snapshot != destination.Snapshot);
        if (stale is not null)
        {
            throw Refuse(
                $"it may be '{stale.Guest.Name}', whose disk {destination.ExportName} has been replaced or revoked; "
                    + "restart it with another guest name"
            );
        }
    }

    /// <summary>The source of an NBD client is the only connected guest with the same guest name and export name.</summary>
    private static Attachment FindByName(Attachment[] others, Attachment destination, string path)
    {
        string name = destination.Guest.ChosenName;
        Attachment[] namesakes = [.. others.Where(a => a.Guest?.ChosenName == name)];
        Attachment? stale = namesakes.FirstOrDefault(static a => a.Fenced || a.IsRevoked);
        if (stale is not null)
        {
            throw Refuse(
                $"it may be '{stale.Guest.Name}', which has been fenced from volume {path}; "
                    + $"stop that client, and run 'cairn volume readmit {path}'"
            );
        }

        Attachment[] connected = namesakes
            .Where(a => CanBeSource(a, destination) && a.MayHaveSameExportName(destination))
            .ToArray();
        if (connected.Length != 1)
        {
            throw Refuse(
                $"volume {path} has {connected.Length} connected guests named '{name}' with this export name, "
                    + "instead of one. The source must be running, and must have been started with the same "
                    + $"export name, apart from ':incoming'; see 'cairn volume status {path}'"
            );
        }

        return connected[0];
    }

    /// <summary>
    /// A device has no guest name, so any other device may be its source. That includes those of a silent host, which may
    /// be cut off only from the monitors.
    /// </summary>
    private static void RequireNoStaleDevice(
        ImmutableArray<Attachment> attachments,
        Attachment destination,
        string path
    )
    {
        Attachment[] stale = [.. attachments.Where(a => a.IsStaleDevice && a.Writable == destination.Writable)];
        if (stale.Length > 0)
        {
            throw Refuse(
                $"volume {path} may still be attached on {CatalogView.FormatUsers(stale)}, which has lost its lock "
                    + $"or its access. Detach it there or, if that host has crashed, run 'cairn volume readmit {path}'"
            );
        }
    }

    private static Attachment FindForDevice(Attachment[] others, Attachment destination, string path)
    {
        Attachment? source = others.FirstOrDefault(a => CanBeSource(a, destination) && a.IsWriter == a.Writable);
        if (source is null)
        {
            string use = destination.Writable ? "locked" : "attached";
            throw Refuse($"no other host has {use} volume {path}; is the source running?");
        }

        return source;
    }

    private static bool CanBeSource(Attachment other, Attachment destination)
    {
        bool isRunningGuest = other.Guest is not null && !other.Unattended && !other.IsRevoked;
        bool hasSameAccess = other.Writable == destination.Writable && other.Shared == destination.Shared;
        return isRunningGuest && hasSameAccess && !other.IsIncoming;
    }

    private static VolumeRefusedException Refuse(string reason) =>
        new(ErrorCode.Refused, $"cannot receive the virtual machine: {reason}");
}
