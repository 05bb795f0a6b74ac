namespace Cairn.Pg.Scrub;

/// <summary>
/// The ways in which a replica of an object can differ from the authoritative copy. The names follow Ceph's
/// <c>list-inconsistent-obj</c>.
/// </summary>
[Flags]
public enum ScrubErrors
{
    None = 0,
    Missing = 1 << 0,

    /// <summary>The object should not exist, because it is removed according to the log.</summary>
    Unexpected = 1 << 1,
    ReadError = 1 << 2,
    SizeMismatch = 1 << 3,
    VersionMismatch = 1 << 4,
    XattrMismatch = 1 << 5,
    OmapMismatch = 1 << 6,
    DataMismatch = 1 << 7,
}
