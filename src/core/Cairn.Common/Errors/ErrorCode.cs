namespace Cairn;

/// <summary>
/// Identifies the reason for an error, so that programs and tests do not depend on the wording of its message.
/// </summary>
/// <remarks>
/// Names are printed (<c>POOL_NOT_FOUND</c>) and numbers are sent and stored, so neither may change or be reused. The
/// summaries are the source of docs/errors.md.
/// </remarks>
public enum ErrorCode
{
    /// <summary>
    /// The operation failed, and no more specific code applies.
    /// </summary>
    Failed = 1,

    /// <summary>An unexpected exception occurred. This is a bug.</summary>
    Internal = 2,

    /// <summary>The command line is invalid. The command was not run.</summary>
    Usage = 3,

    /// <summary>The command was interrupted.</summary>
    Interrupted = 4,

    /// <summary>An argument is malformed or out of range.</summary>
    InvalidArgument = 5,

    /// <summary>A name is empty or contains characters that are not allowed.</summary>
    InvalidName = 6,

    /// <summary>The requested item does not exist, and no more specific code applies.</summary>
    NotFound = 7,

    /// <summary>The name or ID is already in use.</summary>
    AlreadyExists = 8,

    /// <summary>The current state of the cluster does not allow the change.</summary>
    Refused = 9,

    /// <summary>The operation can cause loss of data or access, and requires explicit confirmation.</summary>
    ConfirmationRequired = 10,

    /// <summary>The operation would exceed a limit.</summary>
    LimitExceeded = 11,

    /// <summary>Another client or daemon changed the same state concurrently. Retry the operation.</summary>
    ConcurrentChange = 12,

    /// <summary>The item cannot be removed or changed while it is in use.</summary>
    InUse = 13,

    /// <summary>The directory, device or CRUSH bucket is not empty.</summary>
    NotEmpty = 14,

    /// <summary>The operation did not complete in time.</summary>
    TimedOut = 15,

    /// <summary>A daemon is temporarily unable to serve the request.</summary>
    Unavailable = 16,

    /// <summary>This release does not support the operation.</summary>
    NotSupported = 17,

    /// <summary>A daemon or this client must be upgraded first.</summary>
    UpgradeRequired = 18,

    /// <summary>A long operation was canceled, or replaced by another one.</summary>
    OperationCanceled = 19,

    /// <summary>This process no longer runs a long operation, which has not been canceled.</summary>
    OperationTakenOver = 20,

    /// <summary>A file, device or network operation failed.</summary>
    IoError = 100,

    /// <summary>A local file or directory does not exist.</summary>
    FileNotFound = 101,

    /// <summary>The local user lacks a required permission.</summary>
    FileAccessDenied = 102,

    /// <summary>The path has the wrong file type, such as a directory instead of a regular file.</summary>
    WrongFileType = 103,

    /// <summary>Downloading the object would create a file outside the target directory.</summary>
    UnsafePath = 104,

    /// <summary>The input file is corrupt or is not in the expected format.</summary>
    FileCorrupt = 105,

    /// <summary>The input file is truncated.</summary>
    FileTruncated = 106,

    /// <summary>A helper process or daemon could not be started, or exited with an error.</summary>
    ProgramFailed = 107,

    /// <summary>The configuration file cannot be found or read.</summary>
    ConfigUnreadable = 200,

    /// <summary>The configuration contains a syntax error.</summary>
    ConfigSyntax = 201,

    /// <summary>The configuration option or variable is unknown.</summary>
    OptionUnknown = 202,

    /// <summary>The value is not valid for the option.</summary>
    OptionInvalid = 203,

    /// <summary>A required option or section is not set.</summary>
    OptionMissing = 204,

    /// <summary>The option cannot be set in this section, or cannot be set centrally.</summary>
    OptionMisplaced = 205,

    /// <summary>The caller's capabilities do not allow the operation.</summary>
    PermissionDenied = 300,

    /// <summary>A certificate or key is missing, malformed or issued to another entity.</summary>
    CertificateInvalid = 301,

    /// <summary>A certificate has expired or is not valid yet.</summary>
    CertificateExpired = 302,

    /// <summary>A certificate was not issued by this cluster's CA.</summary>
    CertificateUntrusted = 303,

    /// <summary>
    /// The cluster rejects the certificate, usually because it was revoked or its daemon was removed.
    /// </summary>
    CertificateRejected = 304,

    /// <summary>The join token is unknown, has already been used, has expired or was revoked.</summary>
    TokenInvalid = 305,

    /// <summary>The client does not exist.</summary>
    ClientNotFound = 306,

    /// <summary>The capabilities cannot be parsed.</summary>
    CapsInvalid = 307,

    /// <summary>The client is on the blocklist.</summary>
    Blocklisted = 308,

    /// <summary>The key does not unlock the device or volume, or is not the cluster's recovery key.</summary>
    WrongKey = 309,

    /// <summary>The operation needs a recovery key, and none has been created or specified.</summary>
    RecoveryKeyRequired = 310,

    /// <summary>A key was specified for a volume that has no LUKS header.</summary>
    NotEncrypted = 311,

    /// <summary>A stored secret is unreadable, because it is damaged or the monitors have lost its key.</summary>
    SecretLost = 312,

    /// <summary>No monitor responded, or the monitors have no quorum.</summary>
    MonitorUnreachable = 400,

    /// <summary>The monitor does not exist.</summary>
    MonitorNotFound = 401,

    /// <summary>The monitor was removed from the cluster.</summary>
    MonitorRemoved = 402,

    /// <summary>Disaster recovery was refused because a monitor is still running.</summary>
    MonitorRunning = 403,

    /// <summary>The change would leave the monitors without a quorum.</summary>
    QuorumAtRisk = 404,

    /// <summary>The data, token or peer belongs to another cluster.</summary>
    WrongCluster = 405,

    /// <summary>The monitors have lost map history, or daemons have conflicting histories.</summary>
    HistoryDiverged = 406,

    /// <summary>The OSD does not exist.</summary>
    OsdNotFound = 500,

    /// <summary>The OSD is down.</summary>
    OsdDown = 501,

    /// <summary>The OSD must be stopped first.</summary>
    OsdUp = 502,

    /// <summary>The host does not exist or has no OSDs.</summary>
    HostNotFound = 503,

    /// <summary>Stopping the daemons would make PGs unavailable or break the quorum.</summary>
    UnsafeToStop = 504,

    /// <summary>The OSD or disk may hold data that is still needed.</summary>
    UnsafeToDestroy = 505,

    /// <summary>PGs are still mapped to the OSD.</summary>
    OsdHasPgs = 506,

    /// <summary>The remaining OSDs do not have enough free space for the data.</summary>
    InsufficientCapacity = 507,

    /// <summary>An administrator has not allowed the host to add another disk.</summary>
    DiskNotAllowed = 508,

    /// <summary>The pool does not exist.</summary>
    PoolNotFound = 600,

    /// <summary>A pool with this name already exists.</summary>
    PoolExists = 601,

    /// <summary>A pool flag such as nodelete forbids the change.</summary>
    PoolProtected = 602,

    /// <summary>The PG does not exist.</summary>
    PgNotFound = 603,

    /// <summary>The PG is not active, or the OSD is not its primary.</summary>
    PgUnavailable = 604,

    /// <summary>CRUSH could not place all replicas, or an OSD would have too many PGs.</summary>
    PlacementImpossible = 605,

    /// <summary>The CRUSH map is malformed or inconsistent.</summary>
    CrushMapInvalid = 700,

    /// <summary>The CRUSH map is too large or too expensive to evaluate.</summary>
    CrushMapTooComplex = 701,

    /// <summary>The bucket, device, type or device class is not in the CRUSH map.</summary>
    CrushItemNotFound = 702,

    /// <summary>The CRUSH rule does not exist.</summary>
    CrushRuleNotFound = 703,

    /// <summary>The item cannot be placed at this CRUSH location.</summary>
    CrushLocationInvalid = 704,

    /// <summary>The weight set does not exist.</summary>
    WeightSetNotFound = 705,

    /// <summary>The object does not exist.</summary>
    ObjectNotFound = 800,

    /// <summary>The object already exists.</summary>
    ObjectExists = 801,

    /// <summary>The object has no such xattr or omap key.</summary>
    AttributeNotFound = 802,

    /// <summary>A comparison in the operation failed.</summary>
    CompareFailed = 803,

    /// <summary>The object does not have the asserted version.</summary>
    VersionMismatch = 804,

    /// <summary>The object, operation or reply exceeds a size limit.</summary>
    TooLarge = 805,

    /// <summary>A name or key is too long.</summary>
    NameTooLong = 806,

    /// <summary>The cluster, an OSD or a local disk is full.</summary>
    NoSpace = 807,

    /// <summary>The pool has reached its quota.</summary>
    QuotaExceeded = 808,

    /// <summary>
    /// The operation was applied, but the results of its read sub-operations are no longer available.
    /// </summary>
    ResultsLost = 809,

    /// <summary>The operation may or may not have been applied.</summary>
    OutcomeUnknown = 810,

    /// <summary>The operation cannot be used on a striped object.</summary>
    StripedObject = 811,

    /// <summary>The object was changed or removed while it was being read.</summary>
    ObjectChanged = 812,

    /// <summary>No readable replica exists, or the stored data is inconsistent.</summary>
    DataCorrupt = 813,

    /// <summary>Another holder has a conflicting lock on the object.</summary>
    ObjectLocked = 814,

    /// <summary>The lock or watch has expired, or was released or broken, or its object was removed.</summary>
    LeaseLost = 815,

    /// <summary>The volume does not exist.</summary>
    VolumeNotFound = 900,

    /// <summary>A volume with this name already exists.</summary>
    VolumeExists = 901,

    /// <summary>Another client has the volume open for writing.</summary>
    VolumeInUse = 902,

    /// <summary>Another client has taken over the volume's exclusive lock.</summary>
    VolumeFenced = 903,

    /// <summary>The volume or snapshot is read-only.</summary>
    VolumeReadOnly = 904,

    /// <summary>The volume is being restored to a snapshot.</summary>
    VolumeRestoring = 905,

    /// <summary>The volume is in the trash.</summary>
    VolumeInTrash = 906,

    /// <summary>Cloned volumes depend on the volume or snapshot.</summary>
    VolumeHasClones = 907,

    /// <summary>The volume is already attached to this host.</summary>
    VolumeAttached = 908,

    /// <summary>The volume is not attached to this host.</summary>
    VolumeNotAttached = 909,

    /// <summary>The volume's block device is mounted or open.</summary>
    VolumeMounted = 910,

    /// <summary>The volume has no file system mounted on this host.</summary>
    VolumeNotMounted = 911,

    /// <summary>The snapshot does not exist.</summary>
    SnapshotNotFound = 912,

    /// <summary>A snapshot with this name already exists.</summary>
    SnapshotExists = 913,

    /// <summary>No longer reported, because a snapshot is removed in one step.</summary>
    SnapshotRemoving = 914,

    /// <summary>The volume does not match the diff's base snapshot.</summary>
    DiffMismatch = 915,

    /// <summary>An import or a shrink of the volume is unfinished.</summary>
    VolumeIncomplete = 916,

    /// <summary>Another process is running an operation on the volume.</summary>
    VolumeBusy = 917,

    /// <summary>
    /// The volume was removed, restored or shrunk, or the host was fenced, after the volume was opened.
    /// </summary>
    VolumeInvalidated = 918,

    /// <summary>The volume's metadata is corrupt, or its parent no longer exists.</summary>
    VolumeDamaged = 919,

    /// <summary>The monitors are still loading the volume catalog from the pool.</summary>
    VolumeCatalogLoading = 920,

    /// <summary>The volume has been moved to another pool, where it has a new ID.</summary>
    VolumeMoved = 921,

    /// <summary>The two copies of a mirrored volume have diverged, or both are primary.</summary>
    VolumeSplitBrain = 922,

    /// <summary>The directory or device contains no OSD or monitor store.</summary>
    StoreNotFound = 1000,

    /// <summary>The directory already contains a store.</summary>
    StoreExists = 1001,

    /// <summary>Another process has the store open.</summary>
    StoreInUse = 1002,

    /// <summary>The store or device belongs to another daemon, or the devices belong to different stores.</summary>
    StoreMismatch = 1003,

    /// <summary>The store is corrupt, or its device has failed.</summary>
    StoreFailed = 1004,

    /// <summary>The DB device, which holds the store's WAL and index, is missing.</summary>
    FastDeviceMissing = 1005,

    /// <summary>No development cluster exists in the directory.</summary>
    DevClusterNotFound = 1100,

    /// <summary>A development cluster is already running in the directory.</summary>
    DevClusterRunning = 1101,
}
