namespace Cairn.Maps.Auth;

/// <summary>
/// What a call can require of its caller. <see cref="AuthorizationTable"/> lists the rights for each call, of which one
/// is sufficient, and <see cref="Principal"/> derives a caller's rights from its name and its capabilities.
/// </summary>
[Flags]
public enum Right : long
{
    /// <summary>No caller has this right, so a call that requires it is always denied.</summary>
    None = 0,

    /// <summary>Needs no certificate, because the request itself contains a credential.</summary>
    Anonymous = 1L << 0,

    /// <summary>Any certificate that the cluster has issued, even one that has been revoked.</summary>
    AnyCertificate = 1L << 1,

    /// <summary>A monitor's certificate that has not been revoked, even if the monitor is not a member.</summary>
    AnyMonitor = 1L << 2,

    /// <summary>Access to a Unix socket, which the file's permissions control. No key has this right.</summary>
    LocalSocket = 1L << 3,

    /// <summary>Any key that the cluster accepts, even one without capabilities.</summary>
    ValidKey = 1L << 4,

    /// <summary>A client that uses its own key, and not a gateway's.</summary>
    Client = 1L << 5,

    Osd = 1L << 6,
    Monitor = 1L << 7,

    /// <summary>Reads the cluster maps. Every mon capability includes this right.</summary>
    ReadMaps = 1L << 8,

    /// <summary>Reads the status, the health checks, the statistics and the configuration.</summary>
    ReadStatus = 1L << 9,

    /// <summary>Reads the cluster log, the crash reports and the list of certificates.</summary>
    ReadLog = 1L << 10,

    /// <summary>Changes the cluster, but not who has access to it.</summary>
    Write = 1L << 11,

    /// <summary>Manages clients, keys and encryption.</summary>
    Administer = 1L << 12,

    BackUpMonitors = 1L << 13,

    /// <summary>Stores and reads the caller's own secrets. A gateway never has this right for its user.</summary>
    OwnSecrets = 1L << 14,

    /// <summary>Registers some kind of service. A gateway never has this right for its user.</summary>
    RegisterService = 1L << 15,

    /// <summary>Reads the key of at least one <see cref="ServiceKeyOwner"/>.</summary>
    ServiceKeys = 1L << 16,

    /// <summary>Writes the pool of at least one <see cref="ServiceKeyOwner"/>.</summary>
    ServicePools = 1L << 17,

    /// <summary>Has <see cref="VolumeAccess.Read"/> for at least one volume.</summary>
    ReadVolumes = 1L << 18,

    /// <summary>Has <see cref="VolumeAccess.Use"/> for at least one volume.</summary>
    UseVolumes = 1L << 19,

    /// <summary>Has <see cref="VolumeAccess.Manage"/> for at least one volume.</summary>
    ManageVolumes = 1L << 20,

    /// <summary>Reads all objects of all pools.</summary>
    ReadAllObjects = 1L << 21,

    /// <summary>Has full access to all objects of all pools.</summary>
    ControlOsds = 1L << 22,

    // Each of the remaining rights is held by the clients that have the Role of the same name.
    Viewer = 1L << 23,
    Operator = 1L << 24,
    PoolOwner = 1L << 25,
    OsdHost = 1L << 26,
    VolumeHost = 1L << 27,
    VolumeHostIssuer = 1L << 28,
    VolumeBackup = 1L << 29,
    Service = 1L << 30,
}
