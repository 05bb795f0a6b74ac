using Cairn.Maps.Auth;
using Cairn.Maps.Volumes;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Records the role of one copy of a mirrored volume. The state changes only by compare-and-set on its version.
/// Demoting a writable volume invalidates its handles in the same step.
/// </summary>
internal static class VolumeMirrorHandler
{
    /// <summary>
    /// Replaces the mirror state of a volume, if that state still has the version that the caller has seen. The command
    /// may create the volume first.
    /// </summary>
    /// <param name="newVolumeId">The ID to use if the command creates the volume first.</param>
    /// <returns>The result message.</returns>
    public static string SetMirror(CatalogEditor editor, VolumeCommand command, string newVolumeId)
    {
        VolumeMirrorState wanted = command.SetMirror.Mirror ?? new VolumeMirrorState();
        if (!IsValid(wanted))
        {
            throw new VolumeRefusedException(ErrorCode.InvalidArgument, "the state of the mirror is invalid");
        }

        VolumeTarget target = command.Volumes[0];
        VolumeCreate? create = command.SetMirror.Create;
        if (create is not null)
        {
            VolumeCommand createCommand = new(command) { Create = create };
            VolumeCreateHandler.Create(editor, createCommand, create, newVolumeId);
            target = new VolumeTarget { Pool = target.Pool, Id = newVolumeId };
        }

        CatalogVolume volume = editor.Find(target, VolumeAccess.Use, "mirror this volume");

        // The request has the version that the caller last saw. The stored state gets the record's new version below.
        RequireMirrorVersion(editor, volume, wanted.Version);

        // Every role above Primary is a secondary copy, which is read-only. An existing volume that becomes one must
        // therefore lose its writers in the same step.
        bool wasWritable = create is null && !volume.Record.IsSecondary;
        bool becomesSecondary = wanted.Role > VolumeMirrorRole.Primary;
        if (wasWritable && becomesSecondary)
        {
            VolumeJobHandler.RequireSettled(editor, volume);
            volume = VolumeJobHandler.TakeOver(editor, command, volume, "demote");
        }

        editor.Update(volume, record => record.Mirror = CreateStoredState(wanted, record.Version));
        editor.Reply.Id = volume.Record.Id;
        return $"updated the mirror of volume '{editor.GetPath(volume)}'";
    }

    private static void RequireMirrorVersion(CatalogEditor editor, CatalogVolume volume, ulong expectedVersion)
    {
        ulong currentVersion = volume.Record.Mirror?.Version ?? 0;
        if (currentVersion != expectedVersion)
        {
            throw new VolumeRefusedException(
                ErrorCode.ConcurrentChange,
                $"the role of '{editor.GetPath(volume)}' has just changed"
            );
        }
    }

    private static bool IsValid(VolumeMirrorState mirror)
    {
        bool hasValidPeer = mirror.Peer is null || VolumeNames.IsValidId(mirror.Peer.Id);
        bool hasValidTime = mirror.SynchronizedUnixMs is >= 0 and <= VolumeDirectory.MaxTimeMs;
        return VolumeNames.IsValidId(mirror.Id) && Enum.IsDefined(mirror.Role) && hasValidPeer && hasValidTime;
    }

    /// <summary>
    /// Copies the known fields, so that unknown fields in the caller's message do not enter the record.
    /// </summary>
    /// <returns>The state to store, or null if the mirroring ends.</returns>
    private static VolumeMirrorState? CreateStoredState(VolumeMirrorState wanted, ulong version)
    {
        if (wanted.Role == VolumeMirrorRole.None)
        {
            return null;
        }

        return new VolumeMirrorState
        {
            Id = wanted.Id,
            Role = wanted.Role,
            Target = wanted.Target,
            SynchronizedUnixMs = wanted.SynchronizedUnixMs,
            Version = version,
            Peer = wanted.Peer is null ? null : new VolumeTarget { Pool = wanted.Peer.Pool, Id = wanted.Peer.Id },
        };
    }
}
