namespace Cairn.Maps;

/// <summary>How the cluster treats an OSD whose disk is much slower than the others of its device class.</summary>
public enum SlowDiskState
{
    None,

    /// <summary>The OSD is a primary, or is read from, only if no other OSD can take its place.</summary>
    Avoided,

    /// <summary>The OSD is down and cannot boot, so that writes do not wait for it. It becomes avoided when it can.</summary>
    Held,
}
