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
/// Decides whether a caller can send a command. The <see cref="AuthorizationTable"/> names the rights, and this class
/// checks the targets and arguments of a command for the rights that allow only some.
/// </summary>
public static class CommandPolicy
{
    /// <summary>The cluster flags that an operator cannot set, because they stop all writes.</summary>
    private static readonly string[] FlagsThatStopIo = ["pause", "full"];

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

    /// <summary>Returns the reason why the caller cannot send the command, or null if it can.</summary>
    public static string? GetDenial(MonitorState state, Principal caller, Command command)
    {
        CommandRule rule = GetRule(state.Map, command);
        string? denial = GetMissingRight(state, caller, command, rule);
        if (denial is not null || caller.Gateway is null || !rule.GrantsAccess)
        {
            return denial;
        }

        return MonCaps.GetGrantAsDenial(state.RequireMap(), $"{caller.Gateway}", $"{caller.Name}");
    }

    /// <summary>Returns the table's entry, except for the one command whose entry depends on the map.</summary>
    private static CommandRule GetRule(OsdMap? map, Command command)
    {
        PoolRename? rename = command.PoolRename;
        if (rename is not null && map is not null && IsNamedInCapabilities(map, rename.NewName))
        {
            return AuthorizationTable.PoolRenameThatGrantsAccess;
        }

        return AuthorizationTable.GetRule(command);
    }

    private static string? GetMissingRight(MonitorState state, Principal caller, Command command, CommandRule rule)
    {
        string? denial = caller.GetDenial(rule.Required);
        if (denial is null || !caller.HasAny(rule.Limited))
        {
            return denial;
        }

        if (IsWithinLimits(state, caller, command, rule.Limited))
        {
            return null;
        }

        return $"{caller.DescribeCaller()}, which do not allow this command with these arguments; "
            + $"that requires {Principal.Describe(rule.Required)}";
    }

    /// <summary>Capabilities refer to pools by name, so they apply to any pool that gets this name.</summary>
    private static bool IsNamedInCapabilities(OsdMap map, string pool) =>
        map.Auth.Values.Any(caps =>
            MonCaps.Parse(caps.Mon).HasVolumeGrant(pool) || OsdCaps.Parse(caps.Osd).NamesPool(pool)
        );

    /// <summary>Whether the command is within the limits of one of the caller's limited rights.</summary>
    private static bool IsWithinLimits(MonitorState state, Principal caller, Command command, Right limited)
    {
        string client = caller.Name.ToString();
        if (command.AuditRecord is not null)
        {
            return Records.AuditRecordHandler.IsAllowed(state.Map, client, command.AuditRecord);
        }

        if (command.ServiceKeyCreate is not null)
        {
            ServiceKeyOwner? owner = ServiceKeyOwner.Find(command.ServiceKeyCreate.Owner);
            return owner is not null && owner.IsAccessibleTo(state.RequireMap(), client);
        }

        if (command.ServiceApprove is not null)
        {
            return Secrets.ServiceKeyHandler.CanApprove(state.RequireMap(), client, command.ServiceApprove);
        }

        IEnumerable<Right> held = Enum.GetValues<Right>().Where(right => caller.HasAny(limited & right));
        return held.Any(right => IsWithinLimitsOf(right, state, caller, command));
    }

    private static bool IsWithinLimitsOf(Right right, MonitorState state, Principal caller, Command command)
    {
        string client = caller.Name.ToString();
        MonCaps caps = caller.MonCaps;
        return right switch
        {
            Right.Operator => IsWithinOperatorLimits(command),
            Right.OsdHost => IsWithinOsdHostLimits(state, client, command),
            Right.PoolOwner => IsAboutOwnPool(state.Map, caps, command),
            Right.UseVolumes => IsAboutUsableVolumes(state.Map, caps, command),
            Right.VolumeHost => IsAboutOwnPublishedLock(state.Map, client, command),
            Right.VolumeHostIssuer => IssuesVolumeHost(state.RequireMap(), caps, command),
            _ => false,
        };
    }

    private static bool IsWithinOperatorLimits(Command command)
    {
        if (OverridesSafetyCheck(command))
        {
            return false;
        }

        if (command.ChangeFlags is not null)
        {
            return !command.ChangeFlags.Set.Intersect(FlagsThatStopIo).Any();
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

    private static bool IsAboutUsableVolumes(OsdMap? map, MonCaps caps, Command command)
    {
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
