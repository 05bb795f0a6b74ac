using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Crashes;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Membership;
using Cairn.Monitor.State.Namespaces;

namespace Cairn.Monitor.State.Commands;

/// <summary>Passes each command to the handler for its kind.</summary>
internal static class CommandDispatcher
{
    public static ChangeResult Apply(Draft draft, Command command) => command.ActionCase switch
    {
        Command.ActionOneofCase.OsdCreate => OsdLifecycle.Create(draft, command.OsdCreate),
        Command.ActionOneofCase.OsdDestroy => OsdLifecycle.Destroy(draft, command.OsdDestroy),
        Command.ActionOneofCase.OsdRemove => OsdLifecycle.Remove(draft, command.OsdRemove),
        Command.ActionOneofCase.OsdLost => OsdLifecycle.Lost(draft, command.OsdLost),
        Command.ActionOneofCase.OsdIn => OsdMarks.In(draft, command.OsdIn),
        Command.ActionOneofCase.OsdOut => OsdMarks.Out(draft, command.OsdOut),
        Command.ActionOneofCase.OsdDown => OsdMarks.Down(draft, command.OsdDown),
        Command.ActionOneofCase.OsdReweight => OsdMarks.Reweight(draft, command.OsdReweight),
        Command.ActionOneofCase.OsdPrimaryAffinity => OsdMarks.PrimaryAffinity(draft, command.OsdPrimaryAffinity),
        Command.ActionOneofCase.OsdHold => OsdHolds.Apply(draft, command.OsdHold),
        Command.ActionOneofCase.ChangeFlags => ClusterHandler.ChangeFlags(draft, command.ChangeFlags),
        Command.ActionOneofCase.SetFullRatios => ClusterHandler.SetFullRatios(draft, command.SetFullRatios),

        Command.ActionOneofCase.PoolCreate => PoolCreation.Create(draft, command.PoolCreate),
        Command.ActionOneofCase.PoolRemove => PoolHandler.Remove(draft, command.PoolRemove),
        Command.ActionOneofCase.PoolRename => PoolHandler.Rename(draft, command.PoolRename),
        Command.ActionOneofCase.PoolSet => PoolVariables.Set(draft, command.PoolSet),


        Command.ActionOneofCase.PgTempSet => PgOverrides.SetTemp(draft, command.PgTempSet),
        Command.ActionOneofCase.PrimaryTempSet => PgOverrides.SetPrimaryTemp(draft, command.PrimaryTempSet),
        Command.ActionOneofCase.UpmapSet => PgOverrides.SetUpmap(draft, command.UpmapSet),
        Command.ActionOneofCase.UpmapRemove => PgOverrides.RemoveUpmap(draft, command.UpmapRemove),
        Command.ActionOneofCase.UpmapItemsSet => PgOverrides.SetUpmapItems(draft, command.UpmapItemsSet),
        Command.ActionOneofCase.UpmapItemsRemove => PgOverrides.RemoveUpmapItems(draft, command.UpmapItemsRemove),
        Command.ActionOneofCase.UpmapPlan => UpmapPlans.Apply(draft, command.UpmapPlan),

        Command.ActionOneofCase.BlocklistAdd => ClusterHandler.AddToBlocklist(draft, command.BlocklistAdd),
        Command.ActionOneofCase.BlocklistRemove => ClusterHandler.RemoveFromBlocklist(draft, command.BlocklistRemove),
        Command.ActionOneofCase.HealthMute => ClusterHandler.Mute(draft, command.HealthMute),
        Command.ActionOneofCase.HealthUnmute => ClusterHandler.Unmute(draft, command.HealthUnmute),
        Command.ActionOneofCase.CrashArchive => CrashHandler.Archive(draft, command.CrashArchive),
        Command.ActionOneofCase.ConfigSet => ConfigHandler.Set(draft, command.ConfigSet),
        Command.ActionOneofCase.ConfigRemove => ConfigHandler.Remove(draft, command.ConfigRemove),
        Command.ActionOneofCase.AuthAdd => AuthHandler.Add(draft, command.AuthAdd),
        Command.ActionOneofCase.AuthCaps => AuthHandler.SetCaps(draft, command.AuthCaps),
        Command.ActionOneofCase.AuthRemove => AuthHandler.Remove(draft, command.AuthRemove),
        Command.ActionOneofCase.AuthRevoke => Revocations.Revoke(draft, command.AuthRevoke),
        Command.ActionOneofCase.AuthInvite => Invitations.Invite(draft, command.AuthInvite),
        Command.ActionOneofCase.AuthRedeem => Invitations.Redeem(draft, command.AuthRedeem),
        Command.ActionOneofCase.AuthSetAuthorities => AuthorityChanges.Set(draft, command.AuthSetAuthorities),

        Command.ActionOneofCase.MonAdd => MemberHandler.Add(draft, command.MonAdd),
        Command.ActionOneofCase.MonRemove => MemberHandler.Remove(draft, command.MonRemove),

        Command.ActionOneofCase.NamespaceTake => WriterCommands.Take(draft, command.NamespaceTake),
        Command.ActionOneofCase.NamespaceRelease => WriterCommands.Release(draft, command.NamespaceRelease),
        Command.ActionOneofCase.NamespaceTrash => TrashCommands.Put(draft, command.NamespaceTrash),
        Command.ActionOneofCase.NamespaceRestore => TrashCommands.Restore(draft, command.NamespaceRestore),
        Command.ActionOneofCase.SnapshotCreate => SnapshotCommands.Create(draft, command.SnapshotCreate),
        Command.ActionOneofCase.SnapshotRemove => SnapshotCommands.Remove(draft, command.SnapshotRemove),
        Command.ActionOneofCase.SnapshotScheduleSet => ScheduleCommands.Set(draft, command.SnapshotScheduleSet),
        Command.ActionOneofCase.SnapshotAdopt => ScheduleCommands.Adopt(draft, command.SnapshotAdopt),
        _ => ApplyCrush(draft, command),
    };

    private static ChangeResult ApplyCrush(Draft draft, Command command) => command.ActionCase switch
    {
        Command.ActionOneofCase.CrushAdd => CrushHandler.Add(draft, command.CrushAdd),
        Command.ActionOneofCase.CrushCreateOrMove => CrushHandler.CreateOrMove(draft, command.CrushCreateOrMove),
        Command.ActionOneofCase.CrushLink => CrushHandler.Link(draft, command.CrushLink),
        Command.ActionOneofCase.CrushMove => CrushHandler.Move(draft, command.CrushMove),
        Command.ActionOneofCase.CrushRemove => CrushHandler.Remove(draft, command.CrushRemove),
        Command.ActionOneofCase.CrushReweight => CrushHandler.Reweight(draft, command.CrushReweight),
        Command.ActionOneofCase.CrushReweightSubtree => CrushHandler.ReweightSubtree(draft, command.CrushReweightSubtree),
        Command.ActionOneofCase.CrushReweightAll => CrushHandler.ReweightAll(draft, command.CrushReweightAll),
        Command.ActionOneofCase.CrushRenameBucket => CrushHandler.RenameBucket(draft, command.CrushRenameBucket),
        Command.ActionOneofCase.CrushSwapBuckets => CrushHandler.SwapBuckets(draft, command.CrushSwapBuckets),
        Command.ActionOneofCase.CrushSetDeviceClass => CrushClassHandler.Set(draft, command.CrushSetDeviceClass),
        Command.ActionOneofCase.CrushRemoveDeviceClass => CrushClassHandler.Remove(draft, command.CrushRemoveDeviceClass),
        Command.ActionOneofCase.CrushRenameClass => CrushClassHandler.Rename(draft, command.CrushRenameClass),
        Command.ActionOneofCase.CrushSetTunables => CrushTunableHandler.Set(draft, command.CrushSetTunables),
        Command.ActionOneofCase.CrushAddBucket => CrushHandler.AddBucket(draft, command.CrushAddBucket),
        Command.ActionOneofCase.CrushRuleCreate => CrushRuleHandler.Create(draft, command.CrushRuleCreate),
        Command.ActionOneofCase.CrushRuleRemove => CrushRuleHandler.Remove(draft, command.CrushRuleRemove),
        Command.ActionOneofCase.CrushRuleRename => CrushRuleHandler.Rename(draft, command.CrushRuleRename),
        Command.ActionOneofCase.CrushWeightSetCreate => CrushWeightSetHandler.Create(draft, command.CrushWeightSetCreate),
        Command.ActionOneofCase.CrushWeightSetRemove => CrushWeightSetHandler.Remove(draft, command.CrushWeightSetRemove),
        Command.ActionOneofCase.CrushWeightSetReweight => CrushWeightSetHandler.Reweight(draft, command.CrushWeightSetReweight),
        Command.ActionOneofCase.CrushSetMap => CrushMapReplacement.Set(draft, command.CrushSetMap),
        _ => ChangeResult.Invalid(ErrorCode.UpgradeRequired, "the command is of a kind that this version of the monitor does not know"),
    };
}
