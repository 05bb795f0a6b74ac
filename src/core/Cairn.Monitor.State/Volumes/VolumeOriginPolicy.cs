using Cairn.Maps.Auth;
using Cairn.Maps.Volumes;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Gives a volume that is recovered from a backup the identity of the lost one, as if that had been moved. It thereby
/// keeps its serial number, and continues its chain of backups.
/// </summary>
internal static class VolumeOriginPolicy
{
    /// <summary>The start of the year 10000, which a time stamp cannot represent.</summary>
    private const long EndOfTimeUnixMs = 253_402_300_800_000;

    /// <summary>Requires that the caller may claim an identity, and that no volume has it.</summary>
    public static void RequireAllowed(CatalogView view, VolumeOrigin origin)
    {
        // An identity gives access to the backups and the standby of a volume in any pool.
        if (!view.Caps.Allows(Access.All))
        {
            throw new VolumeRefusedException(
                ErrorCode.PermissionDenied,
                $"{view.Entity} is not allowed to give a volume the ID of another; that requires mon 'allow *'"
            );
        }

        bool hasValidTime = origin.SnapshotCreatedUnixMs is >= 0 and < EndOfTimeUnixMs;
        if (origin.Pool <= 0 || !VolumeNames.IsValidId(origin.Id) || !hasValidTime)
        {
            throw new VolumeRefusedException(ErrorCode.InvalidArgument, "the volume's original identity is invalid");
        }

        view.RequireAllPoolsLoaded();

        CatalogVolume? owner = view.Catalog.Find(view.Catalog.Follow(new VolumeKey(origin.Pool, origin.Id)));
        if (owner is not null)
        {
            string place = owner.Record.Trash is null ? "" : " in the trash; restore it from there, or purge it";
            throw new VolumeRefusedException(
                ErrorCode.VolumeExists,
                $"the volume of this backup still exists as '{view.GetPath(owner)}'{place}"
            );
        }
    }

    /// <summary>Records the identity when the import completes, so that an abandoned one never has it.</summary>
    /// <returns>The stored volume.</returns>
    public static CatalogVolume Apply(CatalogEditor editor, CatalogVolume volume, VolumeOrigin origin)
    {
        RequireAllowed(editor, origin);
        return editor.Update(volume, record =>
            record.Former.Add(new FormerVolume { Pool = origin.Pool, Id = origin.Id })
        );
    }
}
