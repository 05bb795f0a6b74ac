using System.Text.Json;

namespace Cairn.Cluster.Tests.Releases;

/// <summary>The content that the script create-cluster wrote to an archived cluster. All digests are SHA-256.</summary>
/// <param name="Address">The address at which the cluster ran.</param>
/// <param name="Directory">The directory in which the cluster ran.</param>
/// <param name="Volumes">The digest of each volume and snapshot.</param>
/// <param name="Trash">The digest of each volume in the trash.</param>
internal sealed record ReleaseManifest(
    string Address,
    string Directory,
    ExpectedNamespace[] Namespaces,
    Dictionary<string, string> Volumes,
    Dictionary<string, string> Trash,
    ExpectedBackup[] Backups,
    ExpectedBucket Bucket
)
{
    private static readonly JsonSerializerOptions Options = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        RespectRequiredConstructorParameters = true,
    };

    public static ReleaseManifest Read(string path) =>
        JsonSerializer.Deserialize<ReleaseManifest>(File.ReadAllText(path), Options)!;
}

/// <param name="Snapshot">Null for the current content.</param>
internal sealed record ExpectedNamespace(
    string Pool,
    string Namespace,
    long? Snapshot,
    Dictionary<string, ExpectedObject> Objects
);

/// <param name="Xattrs">The values are in hexadecimal, as are those of the omap.</param>
/// <param name="Omap">Null in an erasure-coded pool.</param>
internal sealed record ExpectedObject(
    string Digest,
    Dictionary<string, string> Xattrs,
    Dictionary<string, string>? Omap
);

internal sealed record ExpectedBackup(string Target, string Id, string Digest);

/// <param name="Versions">All versions, oldest first.</param>
/// <param name="Upload">A multipart upload that has not been completed.</param>
internal sealed record ExpectedBucket(
    string Name,
    string AccessKey,
    string SecretKey,
    ExpectedVersion[] Versions,
    ExpectedUpload Upload
);

/// <param name="Digest">Null for a delete marker.</param>
internal sealed record ExpectedVersion(string Key, string Id, string? Digest);

internal sealed record ExpectedUpload(string Key, string Id, string[] Etags, string Digest);
