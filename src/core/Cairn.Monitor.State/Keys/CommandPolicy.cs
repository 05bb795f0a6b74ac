using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Applying;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;

namespace Cairn.Monitor.State.Keys;

/// <summary>
/// Decides which client can send which command. A command that is not in the table requires <c>allow *</c>.
/// </summary>
public static class CommandPolicy
{
    private const Access Write = Access.Read | Access.Write;

    /// <summary>
    /// The options that an operator can change. They affect the pace of background work, but not whether data is safe.
    /// </summary>
    private static readonly ImmutableArray<string> OperatorOptions =
    [
        "balancer_interval",
        "balancer_mode",
        "log_level",
        "osd_max_backfills",
        "osd_recovery_latency_target",
        "osd_recovery_max_active",
        "osd_scrub_begin_hour",
        "osd_scrub_begin_week_day",
        "osd_scrub_end_hour",
        "osd_scrub_end_week_day",
        "target_max_misplaced_ratio",
        "upmap_max_deviation",
    ];

    /// <summary>
    /// The other pool options decide how much of the cluster a pool takes, which OSDs can stop, or what can be removed.
    /// </summary>
    private static readonly string[] OwnerOptions =
    [
        "noscrub",
        "nodeep-scrub",
        "scrub_min_interval",
        "deep_scrub_interval",
    ];

    /// <summary>
    /// The table: the access that allows an action in any form, and the roles that allow it within their limits. Null
    /// if the action is not classified.
    /// </summary>
    public static (Access Access, Role Roles)? Classify(Action action) =>
        action switch
        {
            Action.OsdCreate or Action.OsdDestroy or Action.OsdRemove => (Write, Role.Operator | Role.OsdHost),

            Action.OsdIn
            or Action.OsdOut
            or Action.OsdDown
            or Action.OsdReweight
            or Action.OsdPrimaryAffinity
            or Action.OsdMaintenance
            or Action.OperationStart
            or Action.OperationCancel
            or Action.ChangeFlags
            or Action.HealthMute
            or Action.HealthUnmute
            or Action.CrashArchive
            or Action.ConfigSet
            or Action.ConfigRemove
            or Action.CrushAdd
            or Action.CrushCreateOrMove
            or Action.CrushMove
            or Action.CrushLink
            or Action.CrushRemove
            or Action.CrushReweight
            or Action.CrushReweightSubtree
            or Action.CrushReweightAll
            or Action.CrushAddBucket
            or Action.CrushRenameBucket
            or Action.CrushSwapBuckets
            or Action.CrushSetDeviceClass
            or Action.CrushRemoveDeviceClass
            or Action.CrushRenameClass
            or Action.CrushRuleCreate
            or Action.CrushRuleRemove
            or Action.CrushRuleRename
            or Action.CrushWeightSetCreate
            or Action.CrushWeightSetRemove
            or Action.CrushWeightSetReweight
            or Action.UpmapRemove
            or Action.UpmapItemsSet
            or Action.UpmapItemsRemove
            or Action.UpmapPlan => (Write, Role.Operator),

            Action.NamespaceAcquire or Action.NamespaceRelease => (Write, Role.PoolOwner | Role.VolumeHost),
            Action.PoolSet
            or Action.Volume
            or Action.SnapshotCreate
            or Action.SnapshotRemove
            or Action.SnapshotScheduleSet
            or Action.SnapshotDetach => (Write, Role.PoolOwner),

            // These can destroy data, reduce its redundancy, or lock out clients.
            Action.OsdLost
            or Action.SetFullRatios
            or Action.PoolCreate
            or Action.PoolRemove
            or Action.PoolRename
            or Action.CrushSetMap
            or Action.CrushSetTunables
            or Action.PgTempSet
            or Action.PrimaryTempSet
            or Action.UpmapSet
            or Action.BlocklistAdd
            or Action.BlocklistRemove
            or Action.MonRemove => (Write, Role.None),
            Action.MonAdd => (Write, Role.OsdHost),
            Action.SecretPut or Action.SecretRemove or Action.AuditRecord => (Write, Role.None),

            // A client that can grant access can grant it to itself.
            Action.AuthCreateToken => (Access.All, Role.OsdHost | Role.VolumeHostIssuer),
            Action.AuthAdd => (Access.All, Role.VolumeHostIssuer),
            Action.AuthCaps
            or Action.AuthRemove
            or Action.AuthRevoke
            or Action.AuthRevokeOne
            or Action.AuthIssue
            or Action.AuthSetTrustedCas
            or Action.AuthRedeemToken
            or Action.AuthRenew
            or Action.HostGrant
            or Action.HostRevoke
            or Action.EncryptionSet => (Access.All, Role.None),
            _ => null,
        };

    /// <summary>Returns the access that allows a command without any role.</summary>
    public static Access GetRequiredAccess(Command command) => Classify(command.ActionCase)?.Access ?? Access.All;

    /// <summary>Whether only monitors can send the command, because it reports a certificate that they sign.</summary>
    public static bool IsForMonitors(Command command) =>
        command.ActionCase is Action.AuthRedeemToken or Action.AuthRenew;

    public static bool Allows(MonitorState state, string client, MonCaps caps, Command command)
    {
        Role roles = caps.Roles & (Classify(command.ActionCase)?.Roles ?? Role.None);
        return caps.Allows(GetRequiredAccess(command))
            || ((command.SecretPut ?? command.SecretRemove) is not null && caps.IsService)
            || (command.AuditRecord is { } record && Records.AuditRecordHandler.IsAllowed(state.Map, client, record))
            || (roles.HasFlag(Role.Operator) && IsWithinOperatorLimits(command))
            || (
                roles.HasFlag(Role.OsdHost)
                && (IsAboutOwnNewOsd(state, client, command) || AddsOwnMonitor(state, client, command))
            )
            || (roles.HasFlag(Role.PoolOwner) && IsAboutOwnPool(state.Map, caps, command))
            || (roles.HasFlag(Role.VolumeHost) && IsAboutOwnPublishedLock(state.Map, client, command))
            || (roles.HasFlag(Role.VolumeHostIssuer) && IssuesVolumeHost(state.Map!, caps, command))
            || IsAllowedByVolumeProfile(state.Map, caps, command);
    }

    private static bool IsWithinOperatorLimits(Command command) =>
        !OverridesSafetyCheck(command)
        && (
            (command.ConfigSet?.Name ?? command.ConfigRemove?.Name) is not { } option
            || OperatorOptions.Contains(option)
        );

    private static bool OverridesSafetyCheck(Command command) =>
        command
            is { OsdDestroy.Confirm: true }
                or { OsdRemove.Confirm: true }
                or { OsdMaintenance.Force: true }
                or { OsdIn.Force: true }
                or { OsdOut.Force: true }
                or { OsdDown.Force: true }
                or { OsdReweight.Force: true }
                or { OperationStart.Force: true }
                or { OperationStart.SkipDrain: true }
                or { OperationCancel.Force: true }
                or { CrushAdd.Force: true }
                or { CrushCreateOrMove.Force: true }
                or { CrushMove.Force: true }
                or { CrushLink.Force: true }
                or { CrushRemove.Force: true }
                or { CrushReweight.Force: true }
                or { CrushReweightSubtree.Force: true }
                or { CrushReweightAll.Force: true }
                or { CrushSwapBuckets.Force: true }
                or { CrushSetDeviceClass.Force: true }
                or { CrushRemoveDeviceClass.Force: true }
                or { CrushWeightSetRemove.Force: true }
                or { CrushWeightSetReweight.Force: true };

    /// <summary>
    /// Whether the command creates an OSD, or affects only one that this client has created and that has never been up.
    /// </summary>
    private static bool IsAboutOwnNewOsd(MonitorState state, string client, Command command)
    {
        OsdId? target = command switch
        {
            { OsdRemove: { } remove } => new OsdId(remove.Osd),
            { OsdDestroy: { } destroy } => new OsdId(destroy.Osd),
            { AuthCreateToken.Token: { Hosts.Count: 0 } token } when EntityName.TryParse(token.Entity, out _) =>
                KeyRevocationHandler.ParseOsdEntity(token.Entity),
            _ => null,
        };
        return command.OsdCreate is not null
            || (
                target is { } id
                && state.Map?.GetOsd(id) is { Destroyed: false } osd
                && osd.UpFrom < osd.CreatedIn
                && state.GetOsdRecord(id).CreatedBy == client
            );
    }

    /// <summary>
    /// Whether the command adds the monitor that is named after the client, and an administrator has granted it a key.
    /// </summary>
    private static bool AddsOwnMonitor(MonitorState state, string client, Command command) =>
        command.MonAdd is { } add
        && client == $"client.{add.Name}"
        && state
            .Certificates.Of($"mon.{add.Name}")
            .Any(c => !state.Map!.Revocations.IsRevoked(c.Entity, c.Generation, c.KeyId));

    private static bool IsAboutOwnPublishedLock(OsdMap? map, string client, Command command) =>
        GetNamespaces(command) is [var ns]
        && map?.FindNamespace(ns.Pool, ns.Name)?.FindPublication(client) is { ReadOnly: false }
        && (command.NamespaceRelease is not { Entity.Length: > 0 } release || release.Entity == client);

    private static bool IssuesVolumeHost(OsdMap map, MonCaps caps, Command command) =>
        command switch
        {
            { AuthAdd: { Caps: { } requested } add } => caps.CanIssueVolumeHost(
                add.Entity,
                new ClientCaps(requested.Mon, requested.Osd)
            ),
            { AuthCreateToken.Token: { Hosts.Count: 0 } token } => caps.CanIssueVolumeHost(
                token.Entity,
                ClientCaps.Get(map, token.Entity)
            ),
            _ => false,
        };

    private static bool IsAboutOwnPool(OsdMap? map, MonCaps caps, Command command) =>
        command.PoolSet is { } set
            ? caps.OwnsPool(set.Pool) && !set.Force && OwnerOptions.Contains(set.Variable)
            : GetNamespaces(command) is { Length: > 0 } namespaces
                && namespaces.All(n => caps.OwnsPool(map?.Pools.GetValueOrDefault(n.Pool)?.Name));

    // The state machine checks the access to each volume, once it has resolved the name. The namespace commands, except
    // those for the lock, are accepted for volumes only until the monitors own the catalog.
    private static bool IsAllowedByVolumeProfile(OsdMap? map, MonCaps caps, Command command) =>
        command.Volume is not null
            ? caps.CanReadMaps
            : GetNamespaces(command) is { Length: > 0 } namespaces
                && namespaces.All(n =>
                    VolumeNamespace.IsVolume(n.Name)
                    && map?.Pools.GetValueOrDefault(n.Pool) is { } found
                    && caps.GetVolumeAccess(found.Name, n.Name[VolumeNamespace.Prefix.Length..]) >= VolumeAccess.Use
                );

    private static (long Pool, string Name)[] GetNamespaces(Command command) =>
        command switch
        {
            { NamespaceAcquire: { } target } => [(target.Pool, target.Namespace)],
            { NamespaceRelease: { } target } => [(target.Pool, target.Namespace)],
            { SnapshotCreate: { } create } => [.. create.Namespaces.Select(static n => (n.Pool, n.Namespace))],
            { SnapshotRemove.Namespace: { } target } => [(target.Pool, target.Namespace)],
            { SnapshotScheduleSet.Namespace: { } target } => [(target.Pool, target.Namespace)],
            { SnapshotDetach.Namespace: { } target } => [(target.Pool, target.Namespace)],
            _ => [],
        };
}
