namespace Cairn.Simulation.Remedies;

/// <summary>Something that happens to a cluster, and that an administrator may have to deal with.</summary>
public enum Incident
{
    DiskLoss,

    /// <summary>A host is lost with its disks. Half of these hosts can be rebuilt under the same name.</summary>
    HostLoss,

    /// <summary>An OSD stops, and can be started again only after a while.</summary>
    OsdCrash,

    /// <summary>A host loses power, which can be restored only after a while.</summary>
    HostOutage,

    /// <summary>One or several copies of an object become unreadable.</summary>
    Corruption,

    /// <summary>An OSD cannot reach the OSDs of another host.</summary>
    BrokenLinks,

    /// <summary>Somebody sets a flag such as norecover, and leaves it set.</summary>
    ForgottenFlag,

    /// <summary>Somebody marks out a healthy OSD, if the monitors allow it.</summary>
    NeedlessMarkOut,

    /// <summary>An OSD stops for a long time, and somebody marks it out and lost while backfill is disabled.</summary>
    StalledBackfill,
}
