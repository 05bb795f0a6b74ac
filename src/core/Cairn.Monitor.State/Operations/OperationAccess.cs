using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Operations;

/// <summary>Decides who may see, control and run an operation.</summary>
internal static class OperationAccess
{
    public static bool CanSee(CatalogView caller, OperationRecord operation)
    {
        if (caller.Caps.Allows(Access.Read) || operation.Owner == caller.Entity || ManagesSource(caller, operation))
        {
            return true;
        }

        if (operation.Kind == OperationKind.Scrub)
        {
            return CanScrub(caller);
        }

        // A client that removes backups must know which of them are being restored.
        if (operation.Kind == OperationKind.BackupRestore && ManagesService(caller, OperationKind.Backup))
        {
            return true;
        }

        return AllowsVolumes(caller, operation, VolumeAccess.Read) || ManagesService(caller, operation.Kind);
    }

    /// <summary>Hides the cursor from those who cannot run the operation, because it can name an S3 object.</summary>
    public static OperationRecord Redact(CatalogView caller, OperationRecord operation)
    {
        bool hasCursor = operation.Checkpoint is not null && !operation.Checkpoint.Cursor.IsEmpty;
        bool mustHide = hasCursor && !CanRun(caller, operation);
        return mustHide ? new OperationRecord(operation) { Checkpoint = null } : operation;
    }

    /// <summary>Whether the caller may cancel or resume an operation that a client runs.</summary>
    public static bool CanControl(CatalogView caller, OperationRecord operation)
    {
        if (operation.Kind == OperationKind.Scrub)
        {
            return CanScrub(caller);
        }

        bool isOwner = operation.Owner == caller.Entity;
        if (caller.Caps.Allows(Access.Read | Access.Write) || ManagesSource(caller, operation))
        {
            return true;
        }

        if (!operation.HasJob)
        {
            return isOwner || ManagesService(caller, operation.Kind);
        }

        // An owner that has lost its access to the source must still be able to remove the unfinished copy.
        if (isOwner)
        {
            return caller.Allows(VolumeAccess.Use, operation.Request.Volume.Pool, operation.Request.Volume.Id);
        }

        // Stopping the work of another client is like disconnecting it.
        return AllowsVolumes(caller, operation, operation.IsHalted ? VolumeAccess.Use : VolumeAccess.Manage);
    }

    /// <summary>Whether the caller may become the runner. A worker has the name of the owner.</summary>
    public static bool CanRun(CatalogView caller, OperationRecord operation)
    {
        if (operation.Owner == caller.Entity)
        {
            return true;
        }

        return operation.Request.Successor == OperationSuccessor.Service && ManagesService(caller, operation.Kind);
    }

    /// <summary>
    /// Whether the caller is, or may configure, the service for a kind of operation. It gains nothing then if that
    /// service uses its own capabilities for the caller's operation.
    /// </summary>
    public static bool ManagesService(CatalogView caller, OperationKind kind)
    {
        ServiceKeyOwner? service = kind switch
        {
            OperationKind.Backup or OperationKind.Mirror or OperationKind.BackupVerify => ServiceKeyOwner.Backup,
            OperationKind.S3Maintenance or OperationKind.BucketCopy => ServiceKeyOwner.S3,
            _ => null,
        };
        if (service is null)
        {
            return false;
        }

        OsdCaps caps = OsdCaps.Parse(ClientCaps.Get(caller.Map, caller.Entity).Osd);
        return caps.Allows(Access.Read | Access.Write, service.Pool, "", "");
    }

    /// <summary>Whether the OSDs would accept the caller's requests to scrub and repair.</summary>
    public static bool CanScrub(CatalogView caller)
    {
        OsdCaps caps = OsdCaps.Parse(ClientCaps.Get(caller.Map, caller.Entity).Osd);
        return caps.AllowsAllObjects(Access.All) || caller.Caps.Has(Role.Operator);
    }

    /// <summary>Whether a process runs this attempt. A runner that is only silent still does.</summary>
    public static bool IsRunner(OperationRecord? operation, OperationAttempt attempt, string entity, ulong process)
    {
        if (operation?.Runner is null || process == 0)
        {
            return false;
        }

        return operation.Attempt == attempt.Number
            && operation.Runner.Entity == entity
            && operation.Runner.Id == process;
    }

    /// <summary>Explains to a process that is not the runner what has become of its operation.</summary>
    public static (ErrorCode Code, string Message) ExplainDismissal(CatalogEditor caller, ulong id)
    {
        OperationRecord? operation = caller.Operations.Find(id);
        if (operation is null || !(CanSee(caller, operation) || operation.Runner?.Entity == caller.Entity))
        {
            return (ErrorCode.OperationCanceled, $"operation {id} no longer exists; see 'cairn operation ls'");
        }

        if (operation.Undoing || operation.Phase is OperationPhase.Canceled or OperationPhase.Aborted)
        {
            return (ErrorCode.OperationCanceled, $"operation {id} did not complete: {operation.Outcome}");
        }

        string message = $"this process no longer runs operation {id}; run 'cairn operation wait {id}' for its result";
        return (ErrorCode.OperationTakenOver, message);
    }

    /// <summary>Finds an operation. One that the caller may not see counts as missing.</summary>
    public static OperationRecord Find(CatalogView caller, OperationTable table, ulong id)
    {
        OperationRecord? operation = table.Find(id);
        if (operation is null || !CanSee(caller, operation))
        {
            throw new VolumeRefusedException(
                ErrorCode.NotFound,
                $"operation {id} does not exist; see 'cairn operation ls'"
            );
        }

        return operation;
    }

    /// <summary>Whether the operation has a volume to which the caller has this access, and may read any source.</summary>
    private static bool AllowsVolumes(CatalogView caller, OperationRecord operation, VolumeAccess needed)
    {
        OperationVolume? volume = operation.Request?.Volume;
        OperationVolume? source = operation.Request?.Source;
        if (volume is null || !caller.Allows(needed, volume.Pool, volume.Id))
        {
            return false;
        }

        return source is null || caller.Allows(VolumeAccess.Read, source.Pool, source.Id);
    }

    /// <summary>An operation keeps its source in use, so that volume's manager must be able to end it.</summary>
    private static bool ManagesSource(CatalogView caller, OperationRecord operation)
    {
        OperationVolume? source = operation.Request?.Source;
        return source is not null && caller.Allows(VolumeAccess.Manage, source.Pool, source.Id);
    }
}
