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
    private const int VolumeIdLength = 32;
    private const int HashBytes = 16;

    public VolumeReference Reference => VolumeReference.FromId(Volume);

    /// <summary>
    /// Parses FSID/POOL_ID/VOLUME_ID, which is followed by /SNAPSHOT_ID if a snapshot's ID is expected.
    /// </summary>
    /// <returns>Null if the text is not an ID of this kind, so that nothing has this ID.</returns>
    public static CsiId? Parse(string text, bool isSnapshot = false)
    {
        string[] parts = text.Split('/');
        if (parts is not [string fsidText, string poolText, string volume, ..])
        {
            return null;
        }

        if (volume.Length != VolumeIdLength || !Guid.TryParse(fsidText, out Guid fsid))
        {
            return null;
        }

        long snapshot = parts.Length == 4 ? ParseNumberOrZero(parts[3]) : 0;
        bool hasSnapshot = snapshot > 0;
        if (hasSnapshot != isSnapshot)
        {
            return null;
        }

        // Only the canonical form is accepted. The comparison also rejects invalid numbers and extra parts.
        CsiId id = new(fsid, ParseNumberOrZero(poolText), volume, snapshot);
        return id.ToString() == text ? id : null;
    }

    /// <summary>
    /// Returns a name that is valid for a volume and for a snapshot. Those that Kubernetes chooses are kept as they
    /// are.
    /// </summary>
    public static string ToName(string name) => IsValidName(name) ? name : "csi_" + Hash(name);

    /// <summary>Returns the first half of the text's SHA-256 hash, as 32 hexadecimal digits.</summary>
    public static string Hash(string text)
    {
        byte[] hash = SHA256.HashData(Encoding.UTF8.GetBytes(text));
        return Convert.ToHexStringLower(hash, 0, HashBytes);
    }

    public override string ToString() =>
        Snapshot > 0 ? $"{Fsid}/{Pool}/{Volume}/{Snapshot}" : $"{Fsid}/{Pool}/{Volume}";

    private static bool IsValidName(string name) =>
        name.Length <= MaxNameLength
        && char.IsAsciiLetter(name[0])
        && name.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '.');

    private static long ParseNumberOrZero(string text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long number) ? number : 0;
}
