using System.Collections.Immutable;
using Cairn.Maps.Auth;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Namespaces;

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
        if (NeedsManager(volume.Record, command.SetMirror) && !editor.Draft.IsFromRelease01)
        {
            const string Action = "promote, demote or unmirror the copy of another cluster, or replace its retention";
            editor.Require(VolumeAccess.Manage, volume.Pool, volume.Record.Id, Action);
        }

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

        VolumeMirrorState? stored = CreateStoredState(editor, volume, command.SetMirror);
        bool endsRemoteCopy = volume.Record.IsRemoteCopy && stored is not { Target: "" };
        if (endsRemoteCopy && !editor.Draft.IsFromRelease01)
        {
            volume = RestorePoints.KeepAsOrdinarySnapshots(editor, volume);
        }

        editor.Update(volume, record => Store(record, stored));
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

    /// <summary>
    /// Whether a change goes beyond what the cluster that synchronizes a copy has to do. Its key may create a standby,
    /// and pass on the right to write, but must not make the copy writable or end its protection.
    /// </summary>
    private static bool NeedsManager(VolumeRecord volume, VolumeSetMirror change)
    {
        if (change.ReplacesRetention)
        {
            return true;
        }

        if (change.Create is not null)
        {
            return false;
        }

        VolumeMirrorState wanted = change.Mirror;
        bool willBeRemoteCopy = wanted.Role != VolumeMirrorRole.None && wanted.Target == "";
        if (!volume.IsRemoteCopy || !willBeRemoteCopy)
        {
            return volume.IsRemoteCopy != willBeRemoteCopy;
        }

        bool willBeSecondary = wanted.Role != VolumeMirrorRole.Primary;
        return wanted.Id != volume.Mirror.Id || willBeSecondary != volume.IsSecondary;
    }

    private static bool IsValid(VolumeMirrorState mirror)
    {
        bool hasValidPeer = mirror.Peer is null || VolumeNames.IsValidId(mirror.Peer.Id);
        bool hasValidTime = mirror.SynchronizedUnixMs is >= 0 and <= VolumeDirectory.MaxTimeMs;
        bool hasValidGroup =
            mirror.Group.Count <= VolumeCommandHandler.MaxTargets && mirror.Group.All(VolumeNames.IsValidId);
        return VolumeNames.IsValidId(mirror.Id)
            && Enum.IsDefined(mirror.Role)
            && hasValidPeer
            && hasValidTime
            && hasValidGroup;
    }

    /// <summary>Stores the state in a record. A promotion also applies the settings of the source.</summary>
    /// <param name="state">The new state, or null if the mirroring ends.</param>
    private static void Store(VolumeRecord record, VolumeMirrorState? state)
    {
        bool isPromotion = record.IsRemoteCopy && record.IsSecondary && state?.Role == VolumeMirrorRole.Primary;
        if (isPromotion && state?.Source?.Settings is not null)
        {
            VolumeUpdateHandler.InheritSettings(record, state.Source.Settings);
            state.Source.Settings = null;
        }

        state?.Version = record.Version;
        record.Mirror = state;
    }

    /// <summary>
    /// Copies the known fields, so that unknown fields in the caller's message do not enter the record.
    /// </summary>
    /// <returns>The state to store, as yet without its version, or null if the mirroring ends.</returns>
    private static VolumeMirrorState? CreateStoredState(
        CatalogEditor editor,
        CatalogVolume volume,
        VolumeSetMirror change
    )
    {
        VolumeMirrorState wanted = change.Mirror;
        if (wanted.Role == VolumeMirrorRole.None)
        {
            return null;
        }

        VolumeMirrorState stored = new()
        {
            Id = wanted.Id,
            Role = wanted.Role,
            Target = wanted.Target,
            SynchronizedUnixMs = wanted.SynchronizedUnixMs,
            Peer = wanted.Peer is null ? null : new VolumeTarget { Pool = wanted.Peer.Pool, Id = wanted.Peer.Id },
            Group = { wanted.Group },
        };
        if (wanted.Target == "")
        {
            stored.Source = wanted.Source is null ? null : CopySource(wanted.Source);
            SetRetention(editor, volume, change, stored);
        }

        return stored;
    }

    private static VolumeMirrorSource CopySource(VolumeMirrorSource source) =>
        new()
        {
            Pool = source.Pool,
            Name = source.Name,
            Settings = source.Settings is null ? null : VolumeUpdateHandler.CopySettings(source.Settings),
        };

    /// <summary>Gives a new state the volume's rules together with those of a change, unless it replaces them.</summary>
    private static void SetRetention(
        CatalogEditor editor,
        CatalogVolume volume,
        VolumeSetMirror change,
        VolumeMirrorState stored
    )
    {
        ImmutableArray<RetentionRule> wanted = change.Mirror.GetRules();
        VolumeRefusedException.ThrowIf(SnapshotScheduleHandler.Validate(wanted));
        if (change.ReplacesRetention || change.Create is not null)
        {
            stored.SetRules(wanted);
            return;
        }

        VolumeMirrorState before = volume.Record.Mirror ?? new VolumeMirrorState();
        ImmutableArray<RetentionRule> extended = before.ExtendRules(wanted);
        VolumeRefusedException.ThrowIf(SnapshotScheduleHandler.Validate(extended));
        stored.SetRules(extended);

        bool getsFirstRule = before.Retention.Count == 0 && !extended.IsEmpty;
        if (!getsFirstRule)
        {
            stored.RetentionSinceUnixMs = before.RetentionSinceUnixMs;
            return;
        }

        // A time marks the existing restore points, because a move changes their IDs.
        IEnumerable<long> times = RestorePoints.List(editor, volume).Select(static snapshot => snapshot.CreatedUnixMs);
        stored.RetentionSinceUnixMs = times.DefaultIfEmpty().Max();
    }
}
