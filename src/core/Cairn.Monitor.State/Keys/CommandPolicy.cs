using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Applying;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;
using JoinTokenEntry = Cairn.Maps.Wire.JoinTokenEntry;
using Publication = Cairn.Maps.Wire.Publication;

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
    /// The pool options that a pool's owner can change. The others decide how much of the cluster a pool takes, which
    /// OSDs can stop, or what can be removed.
    /// </summary>
    private static readonly string[] OwnerOptions =
    [
        "noscrub",
        "nodeep-scrub",
        "scrub_min_interval",
        "deep_scrub_interval",
    ];

    /// <summary>
    /// Looks up an action in the table. Returns the access that allows it in any form and the roles that allow it
    /// within their limits, or null if the action is not classified.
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
            or Action.ServiceRemove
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
            or Action.Operation
            or Action.SnapshotCreate
            or Action.SnapshotRemove
            or Action.SnapshotScheduleSet
            or Action.SnapshotDetach => (Write, Role.PoolOwner),

            // These can destroy data, reduce its redundancy, or lock out clients.
            Action.OsdLost
            or Action.LossAccept
            or Action.LossRecordUnfound
            or Action.LossAcknowledge
            or Action.SetFullRatios
            or Action.PoolCreate
            or Action.PoolRemove
            or Action.PoolRename
            or Action.PoolWiden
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
            Action.ServiceKeyCreate or Action.ServiceKeyClearLoss or Action.ServiceApprove or Action.ServiceLockOut => (
                Access.All,
                Role.None
            ),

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

    /// <summary>
    /// Whether a command creates a credential or grants a right, for which a gateway needs a separate capability.
    /// </summary>
    public static bool GrantsAccess(OsdMap map, Command command) =>
        command.ActionCase switch
        {
            Action.AuthAdd
            or Action.AuthCaps
            or Action.AuthCreateToken
            or Action.AuthIssue
            or Action.AuthSetTrustedCas
            or Action.HostGrant
            or Action.MonAdd
            or Action.ServiceKeyCreate
            or Action.ServiceLockOut
            or Action.BlocklistRemove => true,
            Action.ServiceApprove => command.ServiceApprove.Targets.Count > 0,
            Action.EncryptionSet => command.EncryptionSet.HasRecoveryKey,
            Action.Volume => command.Volume.Publish is not null,
            Action.PoolRename => IsNamedInCapabilities(map, command.PoolRename.NewName),
            _ => false,
        };

    /// <summary>Capabilities refer to pools by name, so they apply to any pool that gets this name.</summary>
    private static bool IsNamedInCapabilities(OsdMap map, string pool) =>
        map.Auth.Values.Any(caps =>
            MonCaps.Parse(caps.Mon).HasVolumeGrant(pool) || OsdCaps.Parse(caps.Osd).NamesPool(pool)
        );

    /// <summary>
    /// Whether a client can send a command, because of its access, its identity, or one of its roles.
    /// </summary>
    public static bool Allows(MonitorState state, string client, MonCaps caps, Command command)
    {
        if (caps.Allows(GetRequiredAccess(command)))
        {
            return true;
        }

        // A service, which is a client with 'allow rx', may store and remove secrets of its own.
        bool isAboutSecret = command.ActionCase is Action.SecretPut or Action.SecretRemove;
        if (isAboutSecret && caps.IsService)
        {
            return true;
        }

        if (command.ServiceKeyCreate is not null)
        {
            ServiceKeyOwner? owner = ServiceKeyOwner.Find(command.ServiceKeyCreate.Owner);
            return owner is not null && state.Map is not null && owner.IsAccessibleTo(state.Map, client);
        }

        if (command.ServiceApprove is not null)
        {
            return state.Map is not null
                && Secrets.ServiceKeyHandler.CanApprove(state.Map, client, command.ServiceApprove);
        }

        AuditRecord? record = command.AuditRecord;
        if (record is not null && Records.AuditRecordHandler.IsAllowed(state.Map, client, record))
        {
            return true;
        }

        return IsAllowedByRole(state, client, caps, command) || IsAllowedByVolumeProfile(state.Map, caps, command);
    }

    /// <summary>
    /// Whether the client has a role that <see cref="Classify"/> lists for the command, and the command is within that
    /// role's limits.
    /// </summary>
    private static bool IsAllowedByRole(MonitorState state, string client, MonCaps caps, Command command)
    {
        Role listedRoles = Classify(command.ActionCase)?.Roles ?? Role.None;
        Role roles = caps.Roles & listedRoles;
        if (roles.HasFlag(Role.Operator) && IsWithinOperatorLimits(command))
        {
            return true;
        }

        if (roles.HasFlag(Role.OsdHost) && IsWithinOsdHostLimits(state, client, command))
        {
            return true;
        }

        if (roles.HasFlag(Role.PoolOwner) && IsAboutOwnPool(state.Map, caps, command))
        {
            return true;
        }

        if (roles.HasFlag(Role.VolumeHost) && IsAboutOwnPublishedLock(state.Map, client, command))
        {
            return true;
        }

        return roles.HasFlag(Role.VolumeHostIssuer) && IssuesVolumeHost(state.Map!, caps, command);
    }

    private static bool IsWithinOperatorLimits(Command command)
    {
        if (OverridesSafetyCheck(command))
        {
            return false;
        }

        string? option = command.ConfigSet?.Name ?? command.ConfigRemove?.Name;
        return option is null || OperatorOptions.Contains(option);
    }

    private static bool OverridesSafetyCheck(Command command) =>
        command.ActionCase switch
        {
            Action.OsdDestroy => command.OsdDestroy.Confirm,
            Action.OsdRemove => command.OsdRemove.Confirm,
            Action.OsdMaintenance => command.OsdMaintenance.Force,
            Action.OsdIn => command.OsdIn.Force,
            Action.OsdOut => command.OsdOut.Force,
            Action.OsdDown => command.OsdDown.Force,
            Action.OsdReweight => command.OsdReweight.Force,
            Action.OperationStart => command.OperationStart.Force || command.OperationStart.SkipDrain,
            Action.OperationCancel => command.OperationCancel.Force,
            Action.CrushAdd => command.CrushAdd.Force,
            Action.CrushCreateOrMove => command.CrushCreateOrMove.Force,
            Action.CrushMove => command.CrushMove.Force,
            Action.CrushLink => command.CrushLink.Force,
            Action.CrushRemove => command.CrushRemove.Force,
            Action.CrushReweight => command.CrushReweight.Force,
            Action.CrushReweightSubtree => command.CrushReweightSubtree.Force,
            Action.CrushReweightAll => command.CrushReweightAll.Force,
            Action.CrushSwapBuckets => command.CrushSwapBuckets.Force,
            Action.CrushSetDeviceClass => command.CrushSetDeviceClass.Force,
            Action.CrushRemoveDeviceClass => command.CrushRemoveDeviceClass.Force,
            Action.CrushWeightSetRemove => command.CrushWeightSetRemove.Force,
            Action.CrushWeightSetReweight => command.CrushWeightSetReweight.Force,
            _ => false,
        };

    private static bool IsWithinOsdHostLimits(MonitorState state, string client, Command command) =>
        command.OsdCreate is not null
        || IsAboutOwnNewOsd(state, client, command)
        || AddsOwnMonitor(state, client, command);

    /// <summary>
    /// Whether the command affects only an OSD that this client has created and that has never been up.
    /// </summary>
    private static bool IsAboutOwnNewOsd(MonitorState state, string client, Command command)
    {
        OsdId? target = GetTargetOsd(command);
        if (target is null)
        {
            return false;
        }

        OsdState? osd = state.Map?.GetOsd(target.Value);
        if (osd is null || osd.Destroyed)
        {
            return false;
        }

        bool hasNeverBeenUp = osd.UpFrom < osd.CreatedIn;
        return hasNeverBeenUp && state.GetOsdRecord(target.Value).CreatedBy == client;
    }

    /// <summary>Returns the OSD that the command removes, destroys or creates a token for; otherwise null.</summary>
    private static OsdId? GetTargetOsd(Command command)
    {
        if (command.OsdRemove is not null)
        {
            return new OsdId(command.OsdRemove.Osd);
        }

        if (command.OsdDestroy is not null)
        {
            return new OsdId(command.OsdDestroy.Osd);
        }

        string? entity = GetEntityOfTokenWithoutHosts(command);
        if (entity is null || !EntityName.TryParse(entity, out _))
        {
            return null;
        }

        return KeyRevocationHandler.ParseOsdEntity(entity);
    }

    /// <summary>Returns the entity if the command creates a join token that lists no hosts; otherwise null.</summary>
    private static string? GetEntityOfTokenWithoutHosts(Command command)
    {
        JoinTokenEntry? token = command.AuthCreateToken?.Token;
        return token is not null && token.Hosts.Count == 0 ? token.Entity : null;
    }

    /// <summary>
    /// Whether the command adds the monitor that is named after the client, and an administrator has granted it a key.
    /// </summary>
    private static bool AddsOwnMonitor(MonitorState state, string client, Command command)
    {
        MonAdd? add = command.MonAdd;
        if (add is null || client != $"client.{add.Name}")
        {
            return false;
        }

        ImmutableArray<CertificateRecord> certificates = state.Certificates.Of($"mon.{add.Name}");
        return certificates.Any(certificate => !CertificateRegistry.IsRevoked(certificate, state.Map!.Revocations));
    }

    /// <summary>
    /// Whether the command is about a namespace that is published to the client for writing, and does not name another
    /// client's lock for release.
    /// </summary>
    private static bool IsAboutOwnPublishedLock(OsdMap? map, string client, Command command)
    {
        NamespaceId[] namespaces = GetNamespaces(command);
        if (namespaces.Length != 1)
        {
            return false;
        }

        NamespaceState? state = map?.FindNamespace(namespaces[0].Pool, namespaces[0].Name);
        Publication? publication = state?.FindPublication(client);
        if (publication is null || publication.ReadOnly)
        {
            return false;
        }

        string releasedEntity = command.NamespaceRelease?.Entity ?? "";
        return releasedEntity.Length == 0 || releasedEntity == client;
    }

    /// <summary>Whether the command adds, or creates a token for, a volume host that the client can issue.</summary>
    private static bool IssuesVolumeHost(OsdMap map, MonCaps caps, Command command)
    {
        AuthAdd? add = command.AuthAdd;
        if (add?.Caps is not null)
        {
            return caps.CanIssueVolumeHost(add.Entity, new ClientCaps(add.Caps.Mon, add.Caps.Osd));
        }

        string? entity = GetEntityOfTokenWithoutHosts(command);
        return entity is not null && caps.CanIssueVolumeHost(entity, ClientCaps.Get(map, entity));
    }

    private static bool IsAboutOwnPool(OsdMap? map, MonCaps caps, Command command)
    {
        PoolSet? set = command.PoolSet;
        if (set is not null)
        {
            return caps.OwnsPool(set.Pool) && !set.Force && OwnerOptions.Contains(set.Variable);
        }

        NamespaceId[] namespaces = GetNamespaces(command);
        return namespaces.Length > 0 && namespaces.All(id => caps.OwnsPool(FindPoolName(map, id.Pool)));
    }

    private static bool IsAllowedByVolumeProfile(OsdMap? map, MonCaps caps, Command command)
    {
        // The state machine checks the access to each volume or operation, once it has found it.
        if (command.Volume is not null || command.Operation is not null)
        {
            return caps.CanReadMaps;
        }

        // The namespace commands, except those for the lock, are accepted for volumes only until the monitors own the
        // catalog.
        NamespaceId[] namespaces = GetNamespaces(command);
        return namespaces.Length > 0 && namespaces.All(id => IsUsableVolume(map, caps, id));
    }

    /// <summary>Whether the namespace is that of a volume that the capabilities allow the client to use.</summary>
    private static bool IsUsableVolume(OsdMap? map, MonCaps caps, NamespaceId id)
    {
        string? poolName = FindPoolName(map, id.Pool);
        if (poolName is null || !VolumeNamespace.IsVolume(id.Name))
        {
            return false;
        }

        string volumeId = id.Name[VolumeNamespace.Prefix.Length..];
        return caps.GetVolumeAccess(poolName, volumeId) >= VolumeAccess.Use;
    }

    private static string? FindPoolName(OsdMap? map, long pool) => map?.Pools.GetValueOrDefault(pool)?.Name;

    /// <summary>Returns the namespaces that a lock or snapshot command affects. Other commands have none.</summary>
    private static NamespaceId[] GetNamespaces(Command command) =>
        command.ActionCase switch
        {
            Action.NamespaceAcquire => [new(command.NamespaceAcquire.Pool, command.NamespaceAcquire.Namespace)],
            Action.NamespaceRelease => [new(command.NamespaceRelease.Pool, command.NamespaceRelease.Namespace)],
            Action.SnapshotCreate => [.. command.SnapshotCreate.Namespaces.Select(ToNamespaceId)],
            Action.SnapshotRemove => ToSingleNamespace(command.SnapshotRemove.Namespace),
            Action.SnapshotScheduleSet => ToSingleNamespace(command.SnapshotScheduleSet.Namespace),
            Action.SnapshotDetach => ToSingleNamespace(command.SnapshotDetach.Namespace),
            _ => [],
        };

    private static NamespaceId[] ToSingleNamespace(NamespaceName? name) => name is null ? [] : [ToNamespaceId(name)];

    private static NamespaceId ToNamespaceId(NamespaceName name) => new(name.Pool, name.Namespace);
}
