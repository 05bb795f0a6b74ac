using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using Cairn.Volumes;

namespace Cairn.Csi;

/// <summary>
/// The ID of a volume, FSID/POOL_ID/VOLUME_ID, or of a snapshot, which adds /SNAPSHOT_ID. No part is ever reused or
/// changed by a rename.
/// </summary>
/// <param name="Snapshot">0 for a volume.</param>
internal sealed record CsiId(Guid Fsid, long Pool, string Volume, long Snapshot = 0)
{
    private const int MaxNameLength = 80;

    public VolumeReference Reference => VolumeReference.FromId(Volume);

    /// <returns>Null if the text is not an ID of this kind, so that nothing has this ID.</returns>
    public static CsiId? Parse(string text, bool isSnapshot = false) =>
        text.Split('/') is [var fsid, var pool, { Length: 32 } volume, .. var rest]
        && Guid.TryParse(fsid, out Guid cluster)
        && new CsiId(cluster, ParseNumber(pool), volume, rest is [var last] ? ParseNumber(last) : 0) is var id
        && (id.Snapshot > 0) == isSnapshot
        && id.ToString() == text
            ? id
            : null;

    /// <summary>
    /// Returns a name that is valid for a volume and for a snapshot. Those that Kubernetes chooses are kept as they
    /// are.
    /// </summary>
    public static string ToName(string name) =>
        name.Length <= MaxNameLength
        && char.IsAsciiLetter(name[0])
        && name.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '.')
            ? name
            : "csi_" + Hash(name);

    public static string Hash(string text) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(text)), 0, 16);

    public override string ToString() => $"{Fsid}/{Pool}/{Volume}{(Snapshot > 0 ? $"/{Snapshot}" : "")}";

    private static long ParseNumber(string text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long number) ? number : 0;
}
