using System.Buffers.Binary;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Conversion;
using Cairn.Monitor.State.Operations;
using Action = Cairn.Maps.Volumes.VolumeCommand.ActionOneofCase;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Validates volume commands, and dispatches each to its handler as one <see cref="CatalogEditor"/> transaction. A
/// command resolves its name, checks the caller's access and makes its change in one step.
/// </summary>
internal static class VolumeCommandHandler
{
    /// <summary>
    /// The limit for <see cref="PoolCatalog.Bytes"/>. Without labels, a volume takes about 100 bytes, and a snapshot
    /// 20.
    /// </summary>
    public const long MaxCatalogBytes = 64 << 20;

    public const int MaxTargets = 1000;

    /// <summary>The longest name or label that a command can store.</summary>
    public const int MaxTextLength = 255;

    public static ChangeResult Apply(Draft draft, Command envelope, string entity, ulong salt)
    {
        if (draft.Map.VolumeFences is null)
        {
            return ChangeResult.Invalid(
                ErrorCode.VolumeCatalogLoading,
                "the new cluster has not enabled its volume catalog yet"
            );
        }

        VolumeCommand command = envelope.Volume;
        return CatalogEditor.Run(draft, entity, editor =>
        {
            VolumeRefusedException.ThrowIf(Validate(command));
            JobOperations.RequireCurrentAttempt(editor, command);
            string newVolumeId = CreateVolumeId(envelope.Id.Span, salt);
            ulong stamp = envelope.Session?.Stamp?.Count ?? 0;
            string? replayed = draft.IsFromRelease01 ? AttachmentConverter.Replay(editor, command) : null;
            string message = replayed ?? Dispatch(editor, command, newVolumeId, stamp);
            RequireCatalogCapacity(editor, command);
            JobOperations.BeginIfJobWasBegun(editor, command);
            return message;
        });
    }

    /// <summary>
    /// Checks the parts of a command that do not depend on the catalog: its targets, client and names.
    /// </summary>
    /// <returns>The validation error, or null.</returns>
    public static string? Validate(VolumeCommand command)
    {
        string? targetError = ValidateTargetCount(command);
        if (targetError is not null)
        {
            return targetError;
        }

        if (command.Client is null || command.Client.Id == 0)
        {
            return "the client ID is missing";
        }

        if (!HasValidNames(command))
        {
            return "host, process, endpoint, export and snapshot names must be printable "
                + $"and at most {MaxTextLength} characters long";
        }

        return null;
    }

    /// <summary>Checks that a command names as many volumes as its action needs.</summary>
    /// <returns>The validation error, or null.</returns>
    private static string? ValidateTargetCount(VolumeCommand command)
    {
        // Two queries need no target, and snapshots can be listed for only one volume at a time.
        int targets = command.Volumes.Count;
        int minTargets = command.Heartbeat is null && command.FindGuests is null ? 1 : 0;
        int maxTargets = command.Describe is { Snapshots: true } ? 1 : MaxTargets;
        if (targets < minTargets || targets > maxTargets)
        {
            return $"specify between 1 and {MaxTargets} volumes";
        }

        bool isCreate = command.ActionCase is Action.Create or Action.Provision;
        if (isCreate && targets > 2)
        {
            return "specify the new volume and at most one parent";
        }

        bool isMove = command.ActionCase is Action.MovePace or Action.MoveBegin or Action.MoveCommit;
        if (isMove && targets != 2)
        {
            return "specify the source and the destination";
        }

        return null;
    }

    /// <summary>Whether a name or label is printable and not too long.</summary>
    public static bool IsValidText(string text) => text.Length <= MaxTextLength && !text.Any(char.IsControl);

    /// <summary>Requires that both I/O limits are positive or zero when they are read as signed numbers.</summary>
    public static void RequireValidLimits(ulong operationsPerSecond, ulong bytesPerSecond)
    {
        if (operationsPerSecond > long.MaxValue || bytesPerSecond > long.MaxValue)
        {
            throw new VolumeRefusedException(ErrorCode.InvalidArgument, "I/O limits must not be negative");
        }
    }

    private static bool HasValidNames(VolumeCommand command)
    {
        // An export name has the form POOL/NAME[@SNAPSHOT], and the limit applies to each part.
        string[] exportNameParts = command.Open?.ExportName.Split(['/', '@'], 3) ?? [];
        string?[] names =
        [
            command.Client.Host,
            command.Client.Process,
            command.Open?.Endpoint,
            command.Open?.Guest?.Endpoint,
            command.Open?.Guest?.Name,
            command.Open?.Guest?.Origin,
            command.Open?.Guest?.ChosenName,
            command.BreakLock?.Host,
            command.Snapshot,
            command.Publish?.Entity,
            command.SetMirror?.Mirror?.Target,
            command.SetMirror?.Mirror?.Source?.Pool,
            command.SetMirror?.Mirror?.Source?.Name,
            .. exportNameParts,
        ];
        return names.All(static name => name is null || IsValidText(name));
    }

    /// <param name="newVolumeId">The ID to use if the command creates a volume.</param>
    /// <returns>The result message.</returns>
    private static string Dispatch(CatalogEditor editor, VolumeCommand command, string newVolumeId, ulong stamp) =>
        command.ActionCase switch
        {
            Action.Acquire
            or Action.ContinueJob
            or Action.RequestFlatten
            or Action.Readmit when editor.Draft.IsFromRelease01 => throw CreateUnsupportedError(),
            Action.Create => VolumeCreateHandler.Create(editor, command, command.Create, newVolumeId),
            Action.Provision => VolumeCreateHandler.Provision(editor, command, newVolumeId),
            Action.Update => VolumeUpdateHandler.Update(editor, command.Volumes[0], command.Update),
            Action.Publish => VolumePublishHandler.Publish(editor, command),
            Action.Unpublish => VolumePublishHandler.Unpublish(editor, command),
            Action.MarkFormatting => VolumePublishHandler.MarkFormatting(editor, command),
            Action.Remove or Action.RemoveDeferred => VolumeTrashHandler.Remove(editor, command),
            Action.Undelete => VolumeTrashHandler.Undelete(editor, command),
            Action.Purge => VolumeTrashHandler.Purge(editor, command),
            Action.Open => AttachHandler.Open(editor, command, stamp),
            Action.Close => DetachHandler.Close(editor, command),
            Action.Acquire => LockHandler.Acquire(editor, command),
            Action.BreakLock => LockHandler.BreakLock(editor, command),
            Action.Readmit => ReadmitHandler.Readmit(editor, command),
            Action.BeginJob => VolumeJobHandler.Begin(editor, command),
            Action.ContinueJob => VolumeJobHandler.Continue(editor, command),
            Action.RequestFlatten when command.RequestFlatten.Run => VolumeJobHandler.RunFlatten(editor, command),
            Action.RequestFlatten => VolumeJobHandler.RequestFlatten(editor, command),
            Action.FinishJob => VolumeJobHandler.Finish(editor, command),
            Action.SnapshotCreate => VolumeSnapshotHandler.Create(editor, command),
            Action.SnapshotCommit => VolumeSnapshotHandler.Commit(editor, command),
            Action.SnapshotRemove or Action.SnapshotRemoveDeferred => VolumeSnapshotHandler.Remove(editor, command),
            Action.SnapshotSchedule => VolumeSnapshotHandler.Schedule(editor, command),
            Action.MarkDiffBase => VolumeSnapshotHandler.MarkDiffBase(editor, command),
            Action.MovePace => VolumeMoveHandler.Pace(editor, command),
            Action.MoveBegin => VolumeMoveHandler.Begin(editor, command, newVolumeId),
            Action.MoveStep => VolumeMoveHandler.Step(editor, command),
            Action.MoveCommit => VolumeMoveHandler.Commit(editor, command),
            Action.SetMirror => VolumeMirrorHandler.SetMirror(editor, command, newVolumeId),
            _ => throw CreateUnsupportedError(),
        };

    private static VolumeRefusedException CreateUnsupportedError() =>
        new(ErrorCode.UpgradeRequired, "this monitor's release does not support this command");

    /// <summary>
    /// Refuses a command that has grown a pool's catalog beyond its limit. Commands that free space, fence or complete
    /// a job are never refused for this reason.
    /// </summary>
    private static void RequireCatalogCapacity(CatalogEditor editor, VolumeCommand command)
    {
        if (!AddsRecords(command))
        {
            return;
        }

        foreach (long pool in command.Volumes.Select(static target => target.Pool).Distinct())
        {
            long bytes = editor.Catalog.Pools.GetValueOrDefault(pool)?.Bytes ?? 0;
            if (bytes <= MaxCatalogBytes)
            {
                continue;
            }

            // A catalog that is over the limit may still change, as long as it does not grow. The editor has not
            // written its changes to the draft yet, so the draft still has the old size.
            long bytesBefore = editor.Draft.Volumes.Pools[pool].Bytes;
            if (bytes > bytesBefore)
            {
                throw new VolumeRefusedException(
                    ErrorCode.LimitExceeded,
                    $"the volume catalog of pool '{editor.GetPoolName(pool)}' is full; "
                        + "remove volumes, snapshots or labels"
                );
            }
        }
    }

    private static bool AddsRecords(VolumeCommand command) =>
        command.ActionCase switch
        {
            Action.Create or Action.Provision or Action.Update => true,
            Action.SnapshotCreate or Action.SnapshotCommit => true,
            Action.MoveBegin or Action.MoveStep => true,
            Action.SetMirror => command.SetMirror.Create is not null || CanGrowMirrorState(command.SetMirror.Mirror),
            Action.BeginJob => command.BeginJob.Kind == VolumeJobKind.ImportDiff,
            _ => false,
        };

    /// <summary>A promotion or an end of the mirror is never refused, because it may follow a disaster.</summary>
    private static bool CanGrowMirrorState(VolumeMirrorState? wanted)
    {
        // Only a manager can make the copy that another cluster synchronizes, which has no target, the primary one.
        if (wanted is null or { Role: VolumeMirrorRole.None } or { Role: VolumeMirrorRole.Primary, Target: "" })
        {
            return false;
        }

        return wanted.Source is not null || wanted.Group.Count > 0;
    }

    /// <summary>
    /// A client can repeat its command ID, or search for similar ones. The salt keeps it from recreating the ID of a
    /// volume that has left its pool, or even just the first half, by which it would reach that volume's standby and
    /// backups.
    /// </summary>
    private static string CreateVolumeId(ReadOnlySpan<byte> commandId, ulong salt)
    {
        ulong firstHalf = BinaryPrimitives.ReadUInt64BigEndian(commandId) ^ salt;
        string secondHalf = Convert.ToHexStringLower(commandId[sizeof(ulong)..]);
        return $"{firstHalf:x16}{secondHalf}";
    }
}
