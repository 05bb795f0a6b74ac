using System.Collections.Immutable;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Attachments;

/// <summary>
/// Finds the source of a live migration. The destination brings the source's cache, so without this check a fenced guest
/// could pass for a new one by migrating.
/// </summary>
/// <remarks>
/// One rule applies to exclusive, shared and read-only disks: no guest that could be the source may be fenced or revoked,
/// and the source must be running, unless the destination already has or expects the exclusive lock. A refusal only
/// leaves the virtual machine where it is.
/// </remarks>
internal static class MigrationSource
{
    /// <param name="path">The volume's POOL/NAME, for messages.</param>
    /// <exception cref="VolumeRefusedException">There is no source, or it may be stale.</exception>
    public static Attachment Find(ImmutableArray<Attachment> attachments, Attachment destination, string path)
    {
        RequireNoneStale(attachments, destination, path);

        Attachment[] candidates = [.. attachments.Remove(destination).Where(a => CanBeSource(a, destination))];
        return HasGuestName(destination)
            ? FindByName(candidates, destination, path)
            : FindForDevice(candidates, destination, path);
    }

    /// <summary>Checks the source of a shared or read-only disk, which has no lock to hand over.</summary>
    /// <inheritdoc cref="Find"/>
    public static void Require(ImmutableArray<Attachment> attachments, Attachment destination, string path) =>
        Find(attachments, destination, path);

    /// <summary>
    /// Requires that no possible source has lost its lock or its access. Guests of other snapshots can count too, because
    /// a removed snapshot may have had the name that the destination's has now.
    /// </summary>
    /// <inheritdoc cref="Find"/>
    public static void RequireNoneStale(ImmutableArray<Attachment> attachments, Attachment destination, string path)
    {
        if (HasGuestName(destination))
        {
            RequireNoStaleNamesake(attachments, destination, path);
        }
        else
        {
            RequireNoStaleDevice(attachments, destination, path);
        }
    }

    private static bool HasGuestName(Attachment destination) => destination.Guest?.ChosenName.Length > 0;

    private static void RequireNoStaleNamesake(
        ImmutableArray<Attachment> attachments,
        Attachment destination,
        string path
    )
    {
        Attachment? stale = attachments
            .Where(a => a.Guest?.ChosenName == destination.Guest.ChosenName)
            .Where(a => a.Snapshot == destination.Snapshot || a.ExportName == destination.ExportName)
            .FirstOrDefault(static a => a.Fenced || a.IsRevoked);
        if (stale is not null)
        {
            throw Refuse(
                $"its source may be '{stale.Guest.Name}', which has lost its lock or its access to volume {path}, "
                    + $"and therefore cannot migrate; stop that client, and run 'cairn volume readmit {path}'"
            );
        }
    }

    /// <summary>
    /// A device has no guest name, so any other device with the same access may be its source. A silent host may be cut
    /// off only from the monitors, and a destination that was fenced may have received its virtual machine anyway.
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
                    + "or its access. Stop the virtual machine that uses it there, and detach it. If that host has "
                    + $"crashed, run 'cairn volume readmit {path}'"
            );
        }
    }

    /// <summary>The source of an NBD client is the only connected guest with the same guest name and export name.</summary>
    private static Attachment FindByName(Attachment[] candidates, Attachment destination, string path)
    {
        string name = destination.Guest.ChosenName;
        Attachment[] connected = candidates
            .Where(a => a.Guest.ChosenName == name && a.MayHaveSameExportName(destination))
            .ToArray();
        if (connected.Length > 1)
        {
            throw Refuse(
                $"volume {path} has {connected.Length} connected guests named '{name}', so its source is ambiguous. "
                    + $"Stop all but the source, and wait a minute; see 'cairn volume status {path}'"
            );
        }

        if (connected.Length == 0)
        {
            string access = destination.Writable ? "write access" : "read-only access";
            throw Refuse(
                $"volume {path} has no connected guest named '{name}' with this export name and {access}. "
                    + "The source must be running, and must have been started with the same export name, "
                    + $"apart from ':incoming='; see 'cairn volume status {path}'"
            );
        }

        return connected[0];
    }

    private static Attachment FindForDevice(Attachment[] candidates, Attachment destination, string path)
    {
        Attachment? source = candidates.FirstOrDefault(static a => a.IsWriter || !a.Writable);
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
        return isRunningGuest && hasSameAccess && other.Snapshot == destination.Snapshot && !other.IsIncoming;
    }

    private static VolumeRefusedException Refuse(string reason) =>
        new(ErrorCode.Refused, $"cannot receive the virtual machine: {reason}");
}
