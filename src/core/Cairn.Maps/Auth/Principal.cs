using Cairn.Common;

namespace Cairn.Maps.Auth;

/// <summary>An authenticated caller, and the rights that follow from its name and its capabilities.</summary>
/// <remarks>The server has already checked the certificate, and that any gateway can act for this caller.</remarks>
/// <param name="name">The entity whose capabilities apply.</param>
/// <param name="caps">Its capabilities. Those of a daemon are ignored.</param>
/// <param name="gateway">The client or monitor that acts for the entity, or null if there is none.</param>
public sealed class Principal(EntityName name, ClientCaps caps, EntityName? gateway = null)
{
    private const Access ReadWrite = Access.Read | Access.Write;

    private const Right OsdRights = Right.ValidKey | Right.Osd | Right.ReadMaps | Right.OwnSecrets;

    // A monitor can act for any client, so withholding a right on the monitors from it would protect nothing.
    private const Right MonitorRights =
        Right.ValidKey
        | Right.Monitor
        | Right.AnyMonitor
        | Right.ReadMaps
        | Right.ReadStatus
        | Right.ReadLog
        | Right.Write
        | Right.Administer
        | Right.BackUpMonitors
        | Right.ReadVolumes
        | Right.UseVolumes
        | Right.ManageVolumes;

    private const Right OnlyWithOwnKey = Right.Client | Right.OwnSecrets | Right.RegisterService;

    public EntityName Name => name;

    public ClientCaps Caps => caps;

    public EntityName? Gateway => gateway;

    public MonCaps MonCaps => field ??= MonCaps.Parse(caps.Mon);

    /// <summary>Looks up an entity's capabilities. Until there is a map, only the administrator has any.</summary>
    public static Principal Find(OsdMap? map, EntityName name, EntityName? gateway = null)
    {
        string entity = name.ToString();
        if (map is not null)
        {
            return new Principal(name, ClientCaps.Get(map, entity), gateway);
        }

        return new Principal(name, entity == ClientCaps.Administrator ? ClientCaps.All : ClientCaps.None, gateway);
    }

    /// <summary>Whether the caller has at least one of these rights.</summary>
    public bool HasAny(Right rights)
    {
        if (rights == Right.None)
        {
            return false;
        }

        if (name.Type != EntityType.Client)
        {
            Right ofDaemon = name.IsOsd ? OsdRights : MonitorRights;
            return (ofDaemon & rights) != Right.None;
        }

        // The rights that need no capabilities are checked first, so that object operations do not parse any.
        Right wanted = gateway is null ? rights : rights & ~OnlyWithOwnKey;
        if ((wanted & (Right.ValidKey | Right.Client)) != Right.None)
        {
            return true;
        }

        Right granted = GetClusterRights() | GetVolumeRights() | GetRoleRights() | GetObjectRights();
        return (granted & wanted) != Right.None;
    }

    /// <summary>Returns the reason why the caller has none of these rights, or null if it has one.</summary>
    public string? GetDenial(Right required)
    {
        if (HasAny(required))
        {
            return null;
        }

        if (gateway is not null && (required & OnlyWithOwnKey) != Right.None)
        {
            return $"{gateway} acts for {name}, but this operation requires the client's own key";
        }

        return $"{DescribeCaller()}, but this operation requires {Describe(required)}";
    }

    /// <summary>Returns the caller's name and capabilities, as the start of a sentence.</summary>
    public string DescribeCaller()
    {
        if (name.Type != EntityType.Client)
        {
            return $"{name} has a daemon's key";
        }

        return $"{name} has mon capabilities '{caps.Mon}' and OSD capabilities '{caps.Osd}'";
    }

    /// <summary>Names the smallest capability or key that confers each of these rights.</summary>
    public static string Describe(Right rights)
    {
        IEnumerable<Right> each = Enum.GetValues<Right>().Where(right => (rights & right) != Right.None);
        return string.Join(" or ", each.Select(DescribeOne));
    }

    private Right GetClusterRights()
    {
        MonCaps mon = MonCaps;
        bool canWrite = mon.Allows(ReadWrite);
        bool isBackupJob = mon.Has(Role.MonitorBackup);
        return When(mon.CanReadMaps || isBackupJob, Right.ReadMaps)
            | When(mon.CanReadMaps, Right.RegisterService)
            | When(mon.Allows(Access.Read), Right.ReadStatus)
            | When(mon.CanReadLog, Right.ReadLog)
            | When(canWrite, Right.Write)
            | When(canWrite || isBackupJob, Right.BackUpMonitors)
            | When(canWrite || mon.IsService, Right.OwnSecrets)
            | When(mon.Allows(Access.All), Right.Administer);
    }

    private Right GetVolumeRights()
    {
        VolumeAccess highest = MonCaps.GetHighestVolumeAccess();
        return When(highest >= VolumeAccess.Read, Right.ReadVolumes)
            | When(highest >= VolumeAccess.Use, Right.UseVolumes)
            | When(highest >= VolumeAccess.Manage, Right.ManageVolumes);
    }

    private Right GetRoleRights()
    {
        MonCaps mon = MonCaps;
        return When(mon.Has(Role.Viewer), Right.Viewer)
            | When(mon.Has(Role.Operator), Right.Operator)
            | When(mon.Has(Role.PoolOwner), Right.PoolOwner)
            | When(mon.Has(Role.OsdHost), Right.OsdHost)
            | When(mon.Has(Role.VolumeHost), Right.VolumeHost)
            | When(mon.Has(Role.VolumeHostIssuer), Right.VolumeHostIssuer)
            | When(mon.Has(Role.VolumeBackup), Right.VolumeBackup)
            | When(mon.IsService, Right.Service);
    }

    private Right GetObjectRights()
    {
        OsdCaps osd = OsdCaps.Parse(caps.Osd);
        string client = name.ToString();
        bool hasServiceKey = ServiceKeyOwner.All.Any(owner => owner.IsAccessibleTo(client, MonCaps, osd));
        bool writesServicePool = ServiceKeyOwner.All.Any(owner => osd.Allows(ReadWrite, owner.Pool, "", name: null));
        return When(osd.AllowsAllObjects(Access.Read), Right.ReadAllObjects)
            | When(osd.AllowsAllObjects(Access.All), Right.ControlOsds)
            | When(hasServiceKey && MonCaps.CanReadMaps, Right.ServiceKeys)
            | When(writesServicePool, Right.ServicePools);
    }

    private static Right When(bool condition, Right right) => condition ? right : Right.None;

    // The switch has no default arm, so that a right without a description does not compile.
#pragma warning disable CS8524
    private static string DescribeOne(Right right) =>
        right switch
        {
            Right.None => "a right that no key has",
            Right.Anonymous => "no key",
            Right.AnyCertificate => "any certificate of the cluster",
            Right.AnyMonitor or Right.Monitor => "a monitor's key",
            Right.LocalSocket => "access to the local socket",
            Right.ValidKey => "any valid key",
            Right.Client => "a client's own key",
            Right.Osd => "an OSD's key",
            Right.ReadMaps or Right.RegisterService => "mon 'allow r' or a mon profile",
            Right.ReadStatus or Right.ReadLog => "mon 'allow r' or 'profile viewer'",
            Right.Write => "mon 'allow rw'",
            Right.Administer => "mon 'allow *'",
            Right.BackUpMonitors => "mon 'allow rw' or 'profile monitor-backup'",
            Right.OwnSecrets => "mon 'allow rw', 'allow rx' or 'profile service'",
            Right.ServiceKeys => "mon 'allow *', or osd 'allow rw pool=s3' or 'allow rw pool=cairn-backup'",
            Right.ServicePools => "write access to the pool of a service",
            Right.ReadVolumes => "mon 'profile volumes-read-only'",
            Right.UseVolumes => "mon 'profile volumes'",
            Right.ManageVolumes => "mon 'profile volumes-admin'",
            Right.ReadAllObjects => "osd 'allow r'",
            Right.ControlOsds => "osd 'allow *'",
            Right.Viewer => "mon 'profile viewer'",
            Right.Operator => "mon 'profile operator'",
            Right.PoolOwner => "mon 'profile pool-owner'",
            Right.OsdHost => "mon 'profile osd-host'",
            Right.VolumeHost => "mon 'profile volume-host'",
            Right.VolumeHostIssuer => "mon 'profile volume-host-issuer'",
            Right.VolumeBackup => "mon 'profile volumes-backup'",
            Right.Service => "mon 'profile service'",
        };
#pragma warning restore CS8524
}
