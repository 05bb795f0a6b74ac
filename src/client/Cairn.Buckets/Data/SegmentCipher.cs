using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;

namespace Cairn.Buckets.Data;

/// <summary>
/// Encrypts a blob with AES-256-GCM in segments, so that any range can be read. Each blob has a key of its own, derived
/// from its ID, which makes the segment's number a safe nonce.
/// </summary>
internal sealed class SegmentCipher(byte[] key, string blobId) : IDisposable
{
    public const int StoredBytes = 64 << 10;
    public const int TagBytes = 16;
    public const int PlainBytes = StoredBytes - TagBytes;

    private readonly AesGcm _aes = new(
        HKDF.DeriveKey(HashAlgorithmName.SHA256, key, 32, info: Encoding.ASCII.GetBytes(blobId)),
        TagBytes
    );

    public static long GetStoredSize(Blob blob) =>
        blob.Size + (blob.IsEncrypted ? (blob.Size + PlainBytes - 1) / PlainBytes * TagBytes : 0);

    /// <param name="segment">The data, followed by room for the tag.</param>
    public void Encrypt(long number, Span<byte> segment) =>
        _aes.Encrypt(GetNonce(number), segment[..^TagBytes], segment[..^TagBytes], segment[^TagBytes..]);

    /// <exception cref="CryptographicException">The key is wrong, or the segment has been altered.</exception>
    public void Decrypt(long number, ReadOnlySpan<byte> segment, Span<byte> plain) =>
        _aes.Decrypt(
            GetNonce(number),
            segment[..^TagBytes],
            segment[^TagBytes..],
            plain[..(segment.Length - TagBytes)]
        );

    public void Dispose() => _aes.Dispose();

    private static byte[] GetNonce(long number)
    {
        byte[] nonce = new byte[12];
        BinaryPrimitives.WriteInt64LittleEndian(nonce, number);
        return nonce;
    }
}
