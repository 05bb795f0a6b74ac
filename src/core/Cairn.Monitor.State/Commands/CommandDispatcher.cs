using Cairn.Crush;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Crashes;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Losses;
using Cairn.Monitor.State.Membership;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Redundancy;
using Cairn.Monitor.State.Secrets;
using Cairn.Monitor.State.Services;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Commands;

/// <summary>Dispatches each command to its handler.</summary>
internal static class CommandDispatcher
{
    /// <summary>
    /// Applies a command to a draft that is only examined. As in a log entry, an edit that the CRUSH map does not allow
    /// is a refusal.
    /// </summary>
    public static ChangeResult ApplyAsTrial(Draft draft, Command command)
    {
        try
        {
            return Apply(draft, command, entity: "");
        }
        catch (CrushException refused)
        {
            return ChangeResult.Refused(refused.Code, refused.Message);
        }
    }

    /// <param name="sender">The sender's certificates, or null if the command is only previewed.</param>
    public static ChangeResult Apply(Draft draft, Command command, string entity, Sender? sender = null) =>
        command.ActionCase switch
        {
            Command.ActionOneofCase.Operation => OperationCommandHandler.Apply(draft, command.Operation, entity),
            Command.ActionOneofCase.OperationStart => OsdOperationHandler.Start(draft, command.OperationStart, entity),
            Command.ActionOneofCase.OperationCancel => OsdOperationHandler.Cancel(
                draft,
                command.OperationCancel,
                entity
            ),

            Command.ActionOneofCase.OsdCreate => OsdLifecycleHandler.Create(draft, command.OsdCreate),
            Command.ActionOneofCase.OsdDestroy => OsdLifecycleHandler.Destroy(draft, command.OsdDestroy),
            Command.ActionOneofCase.OsdRemove => OsdLifecycleHandler.Remove(draft, command.OsdRemove, entity),
            Command.ActionOneofCase.OsdLost => OsdLifecycleHandler.MarkLost(draft, command.OsdLost),
            Command.ActionOneofCase.OsdIn => OsdStateHandler.MarkIn(draft, command.OsdIn),
            Command.ActionOneofCase.OsdOut => OsdStateHandler.MarkOut(draft, command.OsdOut),
            Command.ActionOneofCase.OsdDown => OsdStateHandler.MarkDown(draft, command.OsdDown),
            Command.ActionOneofCase.OsdReweight => OsdStateHandler.Reweight(draft, command.OsdReweight),
            Command.ActionOneofCase.OsdPrimaryAffinity => OsdStateHandler.SetPrimaryAffinity(
                draft,
                command.OsdPrimaryAffinity
            ),
            Command.ActionOneofCase.OsdMaintenance => OsdMaintenanceHandler.Apply(draft, command.OsdMaintenance),
            Command.ActionOneofCase.ChangeFlags => ClusterSettingsHandler.ChangeFlags(draft, command.ChangeFlags),
            Command.ActionOneofCase.SetFullRatios => ClusterSettingsHandler.SetFullRatios(draft, command.SetFullRatios),

            Command.ActionOneofCase.PoolCreate => PoolCreateHandler.Create(draft, command.PoolCreate, command.Id),
            Command.ActionOneofCase.PoolRemove => PoolHandler.Remove(draft, command.PoolRemove),
            Command.ActionOneofCase.PoolRename => PoolHandler.Rename(draft, command.PoolRename),
            Command.ActionOneofCase.PoolSet => PoolSetHandler.Set(draft, command.PoolSet),
            Command.ActionOneofCase.PoolWiden => PoolWidenHandler.Widen(draft, command.PoolWiden),

            Command.ActionOneofCase.PgTempSet => PgOverrideHandler.SetPgTemp(draft, command.PgTempSet),
            Command.ActionOneofCase.PrimaryTempSet => PgOverrideHandler.SetPrimaryTemp(draft, command.PrimaryTempSet),
            Command.ActionOneofCase.UpmapSet => PgOverrideHandler.SetUpmap(draft, command.UpmapSet),
            Command.ActionOneofCase.UpmapRemove => PgOverrideHandler.RemoveUpmap(draft, command.UpmapRemove),
            Command.ActionOneofCase.UpmapItemsSet => PgOverrideHandler.SetUpmapItems(draft, command.UpmapItemsSet),
            Command.ActionOneofCase.UpmapItemsRemove => PgOverrideHandler.RemoveUpmapItems(
                draft,
                command.UpmapItemsRemove
            ),
            Command.ActionOneofCase.UpmapPlan => UpmapPlanHandler.Apply(draft, command.UpmapPlan),

            Command.ActionOneofCase.LossAccept => LossHandler.Accept(draft, command.LossAccept),
            Command.ActionOneofCase.LossRecordUnfound => LossHandler.RecordUnfound(draft, command.LossRecordUnfound),
            Command.ActionOneofCase.LossAcknowledge => LossHandler.Acknowledge(draft, command.LossAcknowledge),

            Command.ActionOneofCase.BlocklistAdd => ClusterSettingsHandler.AddToBlocklist(draft, command.BlocklistAdd),
            Command.ActionOneofCase.BlocklistRemove => ClusterSettingsHandler.RemoveFromBlocklist(
                draft,
                command.BlocklistRemove
            ),
            Command.ActionOneofCase.HealthMute => ClusterSettingsHandler.MuteHealthCheck(draft, command.HealthMute),
            Command.ActionOneofCase.HealthUnmute => ClusterSettingsHandler.UnmuteHealthCheck(
                draft,
                command.HealthUnmute
            ),
            Command.ActionOneofCase.CrashArchive => CrashHandler.Archive(draft, command.CrashArchive),
            Command.ActionOneofCase.ServiceRemove => ServiceHandler.Remove(draft, command.ServiceRemove),
            Command.ActionOneofCase.AuditRecord => Records.AuditRecordHandler.Apply(draft, command.AuditRecord, entity),
            Command.ActionOneofCase.ConfigSet => ConfigHandler.Set(draft, command.ConfigSet),
            Command.ActionOneofCase.ConfigRemove => ConfigHandler.Remove(draft, command.ConfigRemove),
            Command.ActionOneofCase.AuthAdd => AuthHandler.Add(draft, command.AuthAdd),
            Command.ActionOneofCase.AuthCaps => AuthHandler.SetCaps(draft, command.AuthCaps),
            Command.ActionOneofCase.HostGrant => Hosts.DiskGrantHandler.GrantHosts(draft, command.HostGrant),
            Command.ActionOneofCase.HostRevoke => KeyRevocationHandler.RevokeHost(draft, command.HostRevoke),
            Command.ActionOneofCase.AuthRemove => AuthHandler.Remove(draft, command.AuthRemove),
            Command.ActionOneofCase.AuthRevoke => KeyRevocationHandler.Revoke(draft, command.AuthRevoke),
            Command.ActionOneofCase.AuthRevokeOne => CertificateHandler.RevokeOne(draft, command.AuthRevokeOne),
            Command.ActionOneofCase.AuthRevokeOthers => OtherKeysHandler.Revoke(
                draft,
                command.AuthRevokeOthers,
                sender
            ),
            Command.ActionOneofCase.AuthIssue => CertificateHandler.Issue(draft, command.AuthIssue, sender),
            Command.ActionOneofCase.AuthRenew => CertificateHandler.Renew(draft, command.AuthRenew),
            Command.ActionOneofCase.AuthCreateToken => JoinTokenHandler.Create(draft, command.AuthCreateToken, sender),
            Command.ActionOneofCase.AuthRedeemToken => JoinTokenHandler.Redeem(draft, command.AuthRedeemToken, sender),
            Command.ActionOneofCase.AuthSetTrustedCas => CaRotationHandler.SetTrustedCas(
                draft,
                command.AuthSetTrustedCas
            ),
            Command.ActionOneofCase.EncryptionSet => EncryptionHandler.Set(draft, command.EncryptionSet),
            Command.ActionOneofCase.SecretPut => SecretHandler.Put(draft, command.SecretPut),
            Command.ActionOneofCase.SecretRemove => SecretHandler.Remove(draft, command.SecretRemove),
            Command.ActionOneofCase.ServiceKeyCreate => ServiceKeyHandler.Create(draft, command.ServiceKeyCreate),
            Command.ActionOneofCase.ServiceApprove => ServiceKeyHandler.Approve(draft, command.ServiceApprove),
            Command.ActionOneofCase.ServiceLockOut => ServiceKeyHandler.LockOut(draft, command.ServiceLockOut),
            Command.ActionOneofCase.ServiceKeyClearLoss => ServiceKeyHandler.ClearLoss(
                draft,
                command.ServiceKeyClearLoss
            ),

            Command.ActionOneofCase.MonAdd => MonitorMembershipHandler.Add(draft, command.MonAdd),
            Command.ActionOneofCase.MonRemove => MonitorMembershipHandler.Remove(draft, command.MonRemove),

            Command.ActionOneofCase.NamespaceAcquire => NamespaceLockHandler.Acquire(draft, command.NamespaceAcquire),
            Command.ActionOneofCase.NamespaceRelease => NamespaceLockHandler.Release(draft, command.NamespaceRelease),
            Command.ActionOneofCase.SnapshotCreate => SnapshotHandler.Create(draft, command.SnapshotCreate),
            Command.ActionOneofCase.SnapshotRemove => SnapshotHandler.Remove(draft, command.SnapshotRemove),
            Command.ActionOneofCase.SnapshotScheduleSet => SnapshotScheduleHandler.Set(
                draft,
                command.SnapshotScheduleSet
            ),
            Command.ActionOneofCase.SnapshotDetach => SnapshotScheduleHandler.Detach(draft, command.SnapshotDetach),
            _ => ApplyCrushCommand(draft, command),
        };

    private static ChangeResult ApplyCrushCommand(Draft draft, Command command) =>
        command.ActionCase switch
        {
            Command.ActionOneofCase.CrushAdd => CrushHandler.Add(draft, command.CrushAdd),
            Command.ActionOneofCase.CrushCreateOrMove => CrushHandler.CreateOrMove(draft, command.CrushCreateOrMove),
            Command.ActionOneofCase.CrushLink => CrushHandler.Link(draft, command.CrushLink),
            Command.ActionOneofCase.CrushMove => CrushHandler.Move(draft, command.CrushMove),
            Command.ActionOneofCase.CrushRemove => CrushHandler.Remove(draft, command.CrushRemove),
            Command.ActionOneofCase.CrushReweight => CrushHandler.Reweight(draft, command.CrushReweight),
            Command.ActionOneofCase.CrushReweightSubtree => CrushHandler.ReweightSubtree(
                draft,
                command.CrushReweightSubtree
            ),
            Command.ActionOneofCase.CrushReweightAll => CrushHandler.ReweightAll(draft, command.CrushReweightAll),
            Command.ActionOneofCase.CrushRenameBucket => CrushHandler.RenameBucket(draft, command.CrushRenameBucket),
            Command.ActionOneofCase.CrushSwapBuckets => CrushHandler.SwapBuckets(draft, command.CrushSwapBuckets),
            Command.ActionOneofCase.CrushSetDeviceClass => CrushClassHandler.Set(draft, command.CrushSetDeviceClass),
            Command.ActionOneofCase.CrushRemoveDeviceClass => CrushClassHandler.Remove(
                draft,
                command.CrushRemoveDeviceClass
            ),
            Command.ActionOneofCase.CrushRenameClass => CrushClassHandler.Rename(draft, command.CrushRenameClass),
            Command.ActionOneofCase.CrushSetTunables => CrushTunableHandler.Set(draft, command.CrushSetTunables),
            Command.ActionOneofCase.CrushAddBucket => CrushHandler.AddBucket(draft, command.CrushAddBucket),
            Command.ActionOneofCase.CrushRuleCreate => CrushRuleHandler.Create(draft, command.CrushRuleCreate),
            Command.ActionOneofCase.CrushRuleRemove => CrushRuleHandler.Remove(draft, command.CrushRuleRemove),
            Command.ActionOneofCase.CrushRuleRename => CrushRuleHandler.Rename(draft, command.CrushRuleRename),
            Command.ActionOneofCase.CrushWeightSetCreate => CrushWeightSetHandler.Create(
                draft,
                command.CrushWeightSetCreate
            ),
            Command.ActionOneofCase.CrushWeightSetRemove => CrushWeightSetHandler.Remove(
                draft,
                command.CrushWeightSetRemove
            ),
            Command.ActionOneofCase.CrushWeightSetReweight => CrushWeightSetHandler.Reweight(
                draft,
                command.CrushWeightSetReweight
            ),
            Command.ActionOneofCase.CrushSetMap => CrushSetMapHandler.Set(draft, command.CrushSetMap),
            _ => ChangeResult.Invalid(
                ErrorCode.UpgradeRequired,
                "this monitor's release does not support this command"
            ),
        };
}
