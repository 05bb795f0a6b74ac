using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;
using EncryptionChange = Cairn.Maps.Commands.EncryptionSet.ChangeOneofCase;
using OperationAction = Cairn.Maps.Commands.OperationCommand.ActionOneofCase;
using VolumeAction = Cairn.Maps.Volumes.VolumeCommand.ActionOneofCase;

// The switches over actions have no default arm, so that a new action without an entry does not compile. This disables
// only the warning about numbers that are not members of an enum, which the case of a oneof never is.
#pragma warning disable CS8524

namespace Cairn.Maps.Auth;

/// <summary>
/// The rights that each RPC, monitor command and data-plane frame requires. A server looks a call up here before any
/// handler runs, and a handler checks only what depends on the call's target. docs/permissions.md shows the results.
/// </summary>
/// <remarks>
/// The access that an object step requires is declared with its traits, in <c>ObjectOp</c> in Cairn.Objects.
/// </remarks>
public static class AuthorizationTable
{
    /// <summary>Who can send object operations on the data plane. OSDs exchange only PG messages.</summary>
    public const Right OperationFrames = Right.Client | Right.Monitor;

    /// <summary>Who can send PG messages, each only under its own ID.</summary>
    public const Right PgMessageFrames = Right.Osd;

    /// <summary>Who can send pings and announce a map. An OSD accepts no other frame.</summary>
    public const Right NoticeFrames = Right.Client | Right.Osd | Right.Monitor;

    private const Right AnyVolumes = Right.ReadVolumes | Right.VolumeHost;
    private const Right InspectOsds = Right.ReadAllObjects | Right.Viewer;

    /// <summary>
    /// The options that decide where the daemons send or expose what they know, and how long the cluster log remembers a
    /// command. Their effects outlast the lockout of the client that has set them.
    /// </summary>
    private static readonly string[] AdministratorOptions =
    [
        "cluster_network",
        "metrics",
        "metrics_addr",
        "mon_cluster_log_age",
        "mon_cluster_log_size",
        "osd_trace_endpoint",
    ];

    /// <summary>The entry for renaming a pool to a name that a capability refers to, which then applies to it.</summary>
    public static CommandRule PoolRenameThatGrantsAccess { get; } = new(Right.Administer, GrantsAccess: true);

    /// <summary>Returns the rights of which each allows an RPC. There are none for an RPC without an entry.</summary>
    /// <param name="method">The path of the call, such as <c>/cairn.monitor.MonitorService/Status</c>.</param>
    /// <remarks>The project file fails the build unless every RPC in protos/cairn is named here.</remarks>
    public static Right GetRights(string method) =>
        method switch
        {
            // A command is authorized by its own entry. Monitors and clients probe before they have a map.
            "/cairn.monitor.MonitorService/SubmitCommand" => Right.AnyCertificate,
            "/cairn.monitor.MonitorService/Probe" => Right.AnyCertificate,
            "/cairn.monitor.MonitorService/ReportCrash" => Right.ValidKey,

            "/cairn.monitor.MonitorService/SubscribeMaps" => Right.ReadMaps,
            "/cairn.monitor.MonitorService/GetMaps" => Right.ReadMaps,
            "/cairn.monitor.MonitorService/MonStat" => Right.ReadMaps,

            "/cairn.monitor.MonitorService/OsdBoot" => Right.Osd,
            "/cairn.monitor.MonitorService/OsdFailure" => Right.Osd,
            "/cairn.monitor.MonitorService/OsdMarkMeDown" => Right.Osd,
            "/cairn.monitor.MonitorService/OsdAlive" => Right.Osd,
            "/cairn.monitor.MonitorService/OsdPgTemp" => Right.Osd,
            "/cairn.monitor.MonitorService/ReportStats" => Right.Osd,
            "/cairn.monitor.MonitorService/LeaveLastWords" => Right.Osd | Right.Monitor,
            "/cairn.monitor.MonitorService/GetState" => Right.Monitor,

            // An OSD reads its options, and its tools check whether its data is still needed.
            "/cairn.monitor.MonitorService/GetConfig" => Right.ReadStatus | Right.Osd,
            "/cairn.monitor.MonitorService/AskSafety" => Right.ReadStatus | Right.Osd,
            "/cairn.monitor.MonitorService/PgDump" => Right.ReadStatus | Right.Osd,

            "/cairn.monitor.MonitorService/Status" => Right.ReadStatus,
            "/cairn.monitor.MonitorService/Health" => Right.ReadStatus,
            "/cairn.monitor.MonitorService/Versions" => Right.ReadStatus,
            "/cairn.monitor.MonitorService/Df" => Right.ReadStatus,
            "/cairn.monitor.MonitorService/Load" => Right.ReadStatus,
            "/cairn.monitor.MonitorService/AutoscaleStatus" => Right.ReadStatus,
            "/cairn.monitor.MonitorService/ShowConfig" => Right.ReadStatus,
            "/cairn.monitor.MonitorService/ListServices" => Right.ReadStatus,
            "/cairn.monitor.MonitorService/Preview" => Right.ReadStatus,

            "/cairn.monitor.MonitorService/Watch" => Right.ReadLog,
            "/cairn.monitor.MonitorService/ReadLog" => Right.ReadLog,
            "/cairn.monitor.MonitorService/ReadCrashes" => Right.ReadLog,
            "/cairn.monitor.MonitorService/ListCertificates" => Right.ReadLog,

            "/cairn.monitor.MonitorService/RegisterService" => Right.RegisterService,
            "/cairn.monitor.MonitorService/DeregisterService" => Right.RegisterService,
            "/cairn.monitor.MonitorService/GetSecrets" => Right.OwnSecrets,
            "/cairn.monitor.MonitorService/GetServiceKey" => Right.ServiceKeys,
            "/cairn.monitor.MonitorService/Backup" => Right.BackUpMonitors,

            "/cairn.certificates.CertificateService/Renew" => Right.Anonymous,
            "/cairn.certificates.CertificateService/Redeem" => Right.Anonymous,

            // A client waits with this call until the OSD has the map that grants it its capabilities.
            "/cairn.admin.OsdAdmin/OsdStatus" => Right.ValidKey,
            "/cairn.admin.OsdAdmin/ListOps" => InspectOsds,
            "/cairn.admin.OsdAdmin/QueryPg" => InspectOsds,
            "/cairn.admin.OsdAdmin/ListInconsistent" => InspectOsds,
            "/cairn.admin.OsdAdmin/ListUnfound" => InspectOsds,
            "/cairn.admin.OsdAdmin/ShowConfig" => InspectOsds,

            // Monitors that have lost their state recover it from the OSDs' maps.
            "/cairn.admin.OsdAdmin/GetNewestMap" => InspectOsds | Right.AnyMonitor,
            "/cairn.admin.OsdAdmin/GetKnownMaps" => InspectOsds | Right.AnyMonitor,

            // Read access is not enough, because a listing wakes sleeping disks and reveals all disks of the host.
            "/cairn.admin.OsdAdmin/ListDisks" => Right.ControlOsds | Right.Viewer,
            "/cairn.admin.OsdAdmin/ScrubPg" => Right.ControlOsds | Right.Operator,
            "/cairn.admin.OsdAdmin/StopOsd" => Right.ControlOsds | Right.Monitor,
            "/cairn.admin.OsdAdmin/MarkUnfoundLost" => Right.ControlOsds,

            // The PG authorizes each step of an operation, as it does on the data plane.
            "/cairn.objects.ObjectService/DescribePool" => Right.Client,
            "/cairn.objects.ObjectService/Operate" => Right.Client,
            "/cairn.objects.ObjectService/List" => Right.Client,

            "/cairn.host.HostVolumes/Attach" => Right.LocalSocket,
            "/cairn.host.HostVolumes/Detach" => Right.LocalSocket,
            "/cairn.host.HostVolumes/ListAttached" => Right.LocalSocket,
            "/cairn.host.HostVolumes/Freeze" => Right.LocalSocket,
            _ => Right.None,
        };

    /// <summary>Returns the entry of a monitor command.</summary>
    public static CommandRule GetRule(Command command) =>
        command.ActionCase switch
        {
            // This is an action of a newer release, which the leader may know.
            Action.None => new(Right.Administer, GrantsAccess: true),

            Action.OsdCreate or Action.OsdDestroy or Action.OsdRemove => new(
                Right.Write,
                Limited: Right.Operator | Right.OsdHost
            ),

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
            or Action.UpmapPlan => new(Right.Write, Limited: Right.Operator),

            Action.ConfigSet => GetOptionRule(command.ConfigSet.Name),
            Action.ConfigRemove => GetOptionRule(command.ConfigRemove.Name),

            Action.PoolSet => new(Right.Write, Limited: Right.PoolOwner),
            Action.NamespaceAcquire or Action.NamespaceRelease => new(
                Right.Write,
                Limited: Right.PoolOwner | Right.UseVolumes | Right.VolumeHost
            ),
            Action.SnapshotCreate or Action.SnapshotRemove or Action.SnapshotScheduleSet or Action.SnapshotDetach =>
                new(Right.Write, Limited: Right.PoolOwner | Right.UseVolumes),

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
            or Action.MonRemove => new(Right.Write),
            Action.BlocklistRemove => new(Right.Write, GrantsAccess: true),
            Action.MonAdd => new(Right.Write, Limited: Right.OsdHost, GrantsAccess: true),

            Action.SecretPut or Action.SecretRemove => new(Right.OwnSecrets),
            Action.AuditRecord => new(Right.Write, Limited: Right.ServicePools | Right.ControlOsds | Right.Operator),
            Action.ServiceKeyCreate => new(Right.Administer, Limited: Right.ServiceKeys, GrantsAccess: true),
            Action.ServiceApprove => new(
                Right.Administer,
                Limited: Right.ServiceKeys,
                GrantsAccess: command.ServiceApprove.Targets.Count > 0
            ),
            Action.ServiceLockOut => new(Right.Administer, GrantsAccess: true),
            Action.ServiceKeyClearLoss => new(Right.Administer),

            // A client that can grant access can grant it to itself.
            Action.AuthCreateToken => new(
                Right.Administer,
                Limited: Right.OsdHost | Right.VolumeHostIssuer,
                GrantsAccess: true
            ),
            Action.AuthAdd => new(Right.Administer, Limited: Right.VolumeHostIssuer, GrantsAccess: true),
            Action.AuthCaps or Action.AuthIssue or Action.AuthSetTrustedCas or Action.HostGrant => new(
                Right.Administer,
                GrantsAccess: true
            ),
            Action.AuthRemove or Action.AuthRevoke or Action.AuthRevokeOne or Action.HostRevoke => new(
                Right.Administer
            ),

            // The sender chooses the keys that are valid afterward.
            Action.AuthRevokeOthers => new(Right.Administer, GrantsAccess: true),

            // These report a certificate that a monitor signs.
            Action.AuthRedeemToken or Action.AuthRenew => new(Right.Monitor),

            Action.EncryptionSet => GetRule(command.EncryptionSet),
            Action.Volume => GetRule(command.Volume),
            Action.Operation => GetRule(command.Operation),
        };

    private static CommandRule GetOptionRule(string name)
    {
        // A command is authorized before its name is normalized, so every spelling must match.
        string letters = GetLetters(name);
        if (AdministratorOptions.Any(option => GetLetters(option) == letters))
        {
            return new(Right.Administer, GrantsAccess: true);
        }

        return new(Right.Write, Limited: Right.Operator);
    }

    private static string GetLetters(string name) => string.Concat(name.Where(char.IsAsciiLetter)).ToLowerInvariant();

    private static CommandRule GetRule(EncryptionSet command) =>
        command.ChangeCase switch
        {
            // The holder of the recovery key can read all secrets in a backup of the monitors.
            EncryptionChange.None or EncryptionChange.RecoveryKey => new(Right.Administer, GrantsAccess: true),
            EncryptionChange.Mode
            or EncryptionChange.EncryptNewOsds
            or EncryptionChange.ConfirmedRecoveryKey
            or EncryptionChange.Rotate => new(Right.Administer),
        };

    /// <summary>The state machine checks the access to each volume, once it has found that volume.</summary>
    private static CommandRule GetRule(VolumeCommand command) =>
        command.ActionCase switch
        {
            VolumeAction.None => new(Right.Administer, GrantsAccess: true),

            VolumeAction.List
            or VolumeAction.Describe
            or VolumeAction.Heartbeat
            or VolumeAction.FindGuests
            or VolumeAction.Open
            or VolumeAction.Close => new(AnyVolumes),

            // An export reads from a temporary snapshot.
            VolumeAction.SnapshotCreate or VolumeAction.MarkDiffBase => new(Right.ReadVolumes),

            VolumeAction.Acquire
            or VolumeAction.RequestFlatten
            or VolumeAction.FinishJob
            or VolumeAction.MarkFormatting => new(Right.UseVolumes | Right.VolumeHost),

            VolumeAction.Create
            or VolumeAction.Provision
            or VolumeAction.Update
            or VolumeAction.Remove
            or VolumeAction.RemoveDeferred
            or VolumeAction.Undelete
            or VolumeAction.BreakLock
            or VolumeAction.Readmit
            or VolumeAction.BeginJob
            or VolumeAction.ContinueJob
            or VolumeAction.SetMirror => new(Right.UseVolumes),

            VolumeAction.SnapshotCommit => new(Right.UseVolumes | Right.VolumeBackup),
            VolumeAction.SnapshotRemove => new(Right.ManageVolumes | Right.VolumeBackup),

            VolumeAction.Purge
            or VolumeAction.SnapshotSchedule
            or VolumeAction.SnapshotRemoveDeferred
            or VolumeAction.Unpublish
            or VolumeAction.MovePace
            or VolumeAction.MoveBegin
            or VolumeAction.MoveStep
            or VolumeAction.MoveCommit => new(Right.ManageVolumes),
            VolumeAction.Publish => new(Right.ManageVolumes, GrantsAccess: true),
        };

    /// <summary>The state machine checks the access to each operation, once it has found that operation.</summary>
    private static CommandRule GetRule(OperationCommand command) =>
        command.ActionCase switch
        {
            OperationAction.None => new(Right.Administer, GrantsAccess: true),
            OperationAction.List
            or OperationAction.Heartbeat
            or OperationAction.Start
            or OperationAction.Claim
            or OperationAction.Update
            or OperationAction.Resume
            or OperationAction.Cancel => new(AnyVolumes | Right.Service),
        };
}
