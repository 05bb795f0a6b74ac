using System.Collections.Immutable;

namespace Cairn.Provisioning.Disks;

/// <summary>An OSD as the administrator has described it.</summary>
/// <param name="Host">The OSD's host in the CRUSH map.</param>
public sealed record OsdRequest(string Host)
{
    /// <summary>Whether the host was specified. A default does not move an OSD that is already configured.</summary>
    public bool IsHostSpecified { get; init; }

    /// <summary>The block device for the data.</summary>
    public string? Block { get; init; }

    /// <summary>The directory for the data, instead of a device.</summary>
    public string? Directory { get; init; }

    /// <summary>The block device for the WAL and the index.</summary>
    public string? Db { get; init; }

    /// <summary>The capacity of a store in a directory. By default, it is most of the free space.</summary>
    public long? SizeBytes { get; init; }

    /// <summary>The ID. By default, a new OSD gets the lowest free one.</summary>
    public int? Id { get; init; }

    /// <summary>The IP address. By default, it is the one from which the host reaches the monitors.</summary>
    public string? Address { get; init; }

    /// <summary>Whether to encrypt. By default, the OSD's predecessor decides, and then the cluster.</summary>
    public bool? Encrypt { get; init; }

    internal string DataPath => Block ?? Directory!;

    internal IEnumerable<string> Paths => new[] { Block, Directory, Db }.OfType<string>();
}

/// <summary>A new OSD runs on an empty disk.</summary>
public sealed record PrepareDisk(OsdRequest Osd) : Goal
{
    /// <summary>Whether the OSD that has the requested ID is first drained and destroyed.</summary>
    public bool Replaces { get; init; }

    /// <summary>Whether an OSD on the disk is activated even if this host's configuration does not list it.</summary>
    public bool AdoptsExisting { get; init; }

    public override IEnumerable<string> NamedDisks => Osd.Paths;
}

/// <summary>An OSD runs on each free disk.</summary>
/// <param name="Osd">The options of these OSDs, without a disk.</param>
public sealed record PrepareFreeDisks(OsdRequest Osd) : Goal
{
    /// <summary>Whether all stopped OSDs on the host's devices are activated, not only those that never ran.</summary>
    public bool AdoptsExisting { get; init; }

    public override bool NeedsAllDisks => true;
}

/// <summary>
/// A disk that is listed for a node has a complete store. Its container starts the OSD. Nobody watches this happen, so
/// the rules are stricter than those for <see cref="PrepareDisk"/>.
/// </summary>
/// <param name="Listed">All disks that are listed for the node.</param>
public sealed record PrepareListedDisk(OsdRequest Osd, ImmutableArray<string> Listed) : Goal
{
    public override IEnumerable<string> NamedDisks => Osd.Paths.Concat(Listed);
}

/// <summary>The OSD that this command has just registered has a store.</summary>
/// <param name="Osd">The request, with its address, size and encryption decided.</param>
/// <param name="RunsAsService">Whether the OSD is also configured and started on the host.</param>
public sealed record FormatDisk(OsdRequest Osd, Guid Uuid, bool RunsAsService) : Goal
{
    public override bool HasLiveIntent => true;

    public override IEnumerable<string> NamedDisks => Osd.Paths;
}

/// <summary>Nothing remains of an OSD whose creation on these disks has failed.</summary>
public sealed record UndoCreation(ImmutableArray<string> Disks) : Goal
{
    public override IEnumerable<string> NamedDisks => Disks;
}

/// <summary>The existing OSD on a disk runs on this host.</summary>
public sealed record ActivateDisk(OsdRequest Osd) : Goal
{
    /// <summary>Whether a search has found the data disk. Otherwise the administrator has named it.</summary>
    public bool WasFound { get; init; }

    public override IEnumerable<string> NamedDisks => Osd.Paths;

    /// <summary>The DB device and any copies of the disk are found by their UUID.</summary>
    public override bool NeedsAllDisks => Osd.Db is null;
}

/// <summary>The existing OSDs on all devices, mount points and configured directories run on this host.</summary>
/// <param name="Osd">The options of these OSDs, without a disk.</param>
public sealed record ActivateAllDisks(OsdRequest Osd) : Goal
{
    /// <summary>Whether the host may have no OSD, and disks whose creation was interrupted are left to a later goal.</summary>
    public bool IsPartOfJoin { get; init; }

    public override bool NeedsAllDisks => true;
}

/// <summary>A disk is empty, and its former OSD no longer starts on this host.</summary>
/// <param name="IsForced">Whether it is wiped regardless of its contents, without asking the monitors.</param>
public sealed record WipeDisk(string Path, bool IsForced) : Goal
{
    public override IEnumerable<string> NamedDisks => [Path];
}
