using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using Cairn.Common;

namespace Cairn.Buckets.Data;

/// <summary>
/// Encrypts a blob with AES-256-GCM in segments, so that any range can be read. Each blob has a key of its own, derived
/// from its ID, which makes the segment's number a safe nonce.
/// </summary>
internal sealed class SegmentCipher(byte[] key, string blobId) : IDisposable
{
    /// <summary>The size of a full segment in the data pool, including its tag.</summary>
    public const int StoredBytes = 64 << 10;

    public const int TagBytes = 16;

    /// <summary>The size of the data in a full segment.</summary>
    public const int PlainBytes = StoredBytes - TagBytes;

    private const int KeyBytes = 32;
    private const int NonceBytes = 12;

    private readonly AesGcm _aes = new(DeriveBlobKey(key, blobId), TagBytes);

    /// <summary>The number of the last segment that has been encrypted.</summary>
    private long _lastEncrypted = -1;

    /// <summary>Returns the size of a blob after compression, including its tags if it is encrypted.</summary>
    public static long GetStoredSize(Blob blob)
    {
        long size = blob.Compression?.EncodedSize ?? blob.Size;
        if (!blob.IsEncrypted)
        {
            return size;
        }

        long segments = (size + PlainBytes - 1) / PlainBytes;
        return size + (segments * TagBytes);
    }

    /// <summary>Returns the ID from which the key of an encrypted blob is derived.</summary>
    public static string GetCipherId(Blob blob) => blob.CipherId.Length > 0 ? blob.CipherId : blob.Id;

    /// <summary>Encrypts a segment in place.</summary>
    /// <param name="segment">The data, followed by room for the tag.</param>
    public void Encrypt(long number, Span<byte> segment)
    {
        Invariant.Require(
            number > _lastEncrypted,
            $"segment {number} is encrypted after segment {_lastEncrypted}, which could reuse a nonce"
        );
        _lastEncrypted = number;

        Span<byte> data = segment[..^TagBytes];
        Span<byte> tag = segment[^TagBytes..];
        _aes.Encrypt(GetNonce(number), plaintext: data, ciphertext: data, tag);
    }

    /// <exception cref="CryptographicException">The key is wrong, or the segment has been altered.</exception>
    public void Decrypt(long number, ReadOnlySpan<byte> segment, Span<byte> plain)
    {
        ReadOnlySpan<byte> ciphertext = segment[..^TagBytes];
        ReadOnlySpan<byte> tag = segment[^TagBytes..];
        _aes.Decrypt(GetNonce(number), ciphertext, tag, plain[..ciphertext.Length]);
    }

    public void Dispose() => _aes.Dispose();

    private static byte[] DeriveBlobKey(byte[] key, string blobId) =>
        HKDF.DeriveKey(HashAlgorithmName.SHA256, key, KeyBytes, info: Encoding.ASCII.GetBytes(blobId));

    private static byte[] GetNonce(long number)
    {
        byte[] nonce = new byte[NonceBytes];
        BinaryPrimitives.WriteInt64LittleEndian(nonce, number);
        return nonce;
    }
}
