using System.Text.Json.Serialization;
using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Hosts;

namespace Cairn.Setup;

/// <summary>The types that this library stores in files, or reads from other programs.</summary>
[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.SnakeCaseLower,
    RespectRequiredConstructorParameters = true
)]
[JsonSerializable(typeof(OsdIntent))]
[JsonSerializable(typeof(JoinRecord))]
[JsonSerializable(typeof(ListedDevice[]))]
[JsonSerializable(typeof(MountList))]
internal sealed partial class SetupJsonContext : JsonSerializerContext;

/// <summary>A disk in the output of <c>cairn-osd disks --json</c>.</summary>
internal sealed record ListedDevice(string Path, bool Free);

/// <summary>The output of <c>findmnt --json --list</c>.</summary>
internal sealed record MountList(MountEntry[] Filesystems);

internal sealed record MountEntry(string Target, string Fstype);
