namespace Cairn.Maps.Auth;

/// <summary>What a client can do with a volume. Each level includes the ones before it.</summary>
public enum VolumeAccess
{
    None,

    /// <summary>List, read and export (<c>profile volumes-read-only</c>).</summary>
    Read,

    /// <summary>Write, create, clone, snapshot, restore and move to the trash (<c>profile volumes</c>).</summary>
    Use,

    /// <summary>
    /// Remove snapshots, set schedules and limits, skip the trash and force changes (<c>profile volumes-admin</c>).
    /// </summary>
    Manage,
}
