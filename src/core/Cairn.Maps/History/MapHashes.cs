using Google.Protobuf;

namespace Cairn.Maps.History;

/// <summary>Identifies maps in a way that withstands a forger, which <see cref="OsdMap.Digest"/> does not.</summary>
public static class MapHashes
{
    /// <summary>Older maps are left out beyond this size, because an OSD must answer within seconds.</summary>
    private const long MaxHashedBytes = 64 << 20;

    /// <summary>Returns the SHA-256 of each map's encoding, in the same order. The oldest maps may be left out.</summary>
    /// <param name="newestFirst">Maps with consecutive epochs.</param>
    /// <param name="sha256">Computes a SHA-256. The core does not use the platform's cryptography itself.</param>
    public static List<ByteString> Compute(IEnumerable<OsdMap> newestFirst, Func<byte[], byte[]> sha256)
    {
        List<ByteString> hashes = [];
        long hashedBytes = 0;
        foreach (OsdMap map in newestFirst)
        {
            byte[] encoded = map.Encode();
            hashes.Add(ByteString.CopyFrom(sha256(encoded)));

            hashedBytes += encoded.Length;
            if (hashedBytes >= MaxHashedBytes)
            {
                break;
            }
        }

        return hashes;
    }
}
