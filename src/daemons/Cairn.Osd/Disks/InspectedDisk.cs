using Cairn.Store.Tools;
using Disk = Cairn.Hosting.Wire.ListDisksReply.Types.Disk;

namespace Cairn.Osd.Disks;

/// <summary>A block device of this host, and what it contains.</summary>
internal sealed record InspectedDisk(Disk Disk, DiskContent Content);
