namespace Cairn.Maps.Auth;

/// <summary>
/// The roles that capability profiles confer. <see cref="AuthorizationTable"/> lists the calls of each.
/// </summary>
[Flags]
public enum Role
{
    None = 0,

    /// <summary>Reads the state of the cluster and of its daemons (<c>profile viewer</c>).</summary>
    Viewer = 1,

    /// <summary>
    /// Maintains disks and hosts, but cannot destroy data or grant access (<c>profile operator</c>). Includes Viewer.
    /// </summary>
    Operator = 2,

    /// <summary>Manages the objects, volumes and settings of a pool (<c>profile pool-owner pool=NAME</c>).</summary>
    PoolOwner = 4,

    /// <summary>
    /// Creates OSDs on the host that it is named after, within that host's disk allowance. Gets their certificates or
    /// releases them until they first boot, and adds its own monitor (<c>profile osd-host</c>).
    /// </summary>
    OsdHost = 8,

    /// <summary>
    /// Creates any number of OSDs, on any host (<c>profile osd-provisioner</c>). Includes OsdHost.
    /// </summary>
    OsdProvisioner = 4096,

    /// <summary>Acts for other clients (<c>profile gateway user=NAME</c>).</summary>
    Gateway = 16,

    /// <summary>Uses the volumes that are published to it (<c>profile volume-host</c>).</summary>
    VolumeHost = 32,

    /// <summary>Adds volume hosts and gets their certificates (<c>profile volume-host-issuer user=NAME</c>).</summary>
    VolumeHostIssuer = 64,

    /// <summary>
    /// Reads the volumes of a pool, and manages the snapshots of backups (<c>profile volumes-backup pool=NAME</c>).
    /// </summary>
    VolumeBackup = 128,

    /// <summary>
    /// Lets a gateway create credentials and grant rights for a user who can (<c>profile gateway-admin user=NAME</c>).
    /// </summary>
    GatewayAdmin = 256,

    /// <summary>Backs up the monitors, and does nothing else (<c>profile monitor-backup</c>).</summary>
    MonitorBackup = 512,

    /// <summary>
    /// Reads the maps, stores secrets of its own, reports its problems and runs its operations
    /// (<c>profile service</c>).
    /// </summary>
    Service = 1024,
}
