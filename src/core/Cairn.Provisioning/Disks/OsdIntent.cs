using System.Collections.Immutable;

namespace Cairn.Provisioning.Disks;

/// <summary>
/// Records that this host is creating an OSD. It is saved before the monitors or a disk know the UUID, and deleted
/// before the OSD starts for the first time.
/// </summary>
/// <param name="Disks">Where to look for the UUID, besides all block devices. The data disk comes first.</param>
/// <param name="IdWasRequested">Whether the ID stays reserved if the creation is undone.</param>
public sealed record OsdIntent(Guid Uuid, ImmutableArray<string> Disks, bool IdWasRequested);
