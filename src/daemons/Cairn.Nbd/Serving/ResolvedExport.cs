using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>The volume or snapshot that an export name refers to.</summary>
/// <param name="IsShared">Whether other hosts may write to the volume concurrently.</param>
internal readonly record struct ResolvedExport(VolumePool Pool, VolumeInfo Info, bool IsShared);
