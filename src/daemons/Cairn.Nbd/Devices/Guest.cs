using Cairn.Volumes;

namespace Cairn.Nbd.Devices;

/// <summary>A virtual machine for which a volume is attached.</summary>
/// <param name="IsIncoming">Whether it is migrating to this host.</param>
/// <param name="Serial">The <see cref="VolumeInfo.Serial"/> of its volume, or null to accept any volume.</param>
internal sealed record Guest(string Name, bool IsIncoming = false, string? Serial = null);
