using System.IO.Hashing;
using System.Security.Cryptography;
using System.Text;
using ZstdSharp;

namespace Cairn.Backups.Format;

/// <summary>
/// Compresses an object, and encrypts or checksums it together with its path, so that no other can replace it.
/// </summary>
/// <remarks>Each encryption has a key of its own, so the constant nonce is never used twice.</remarks>
internal sealed class BackupObjectCodec(byte[]? key)
{
    private const int TagBytes = 16;

    private static readonly byte[] Nonce = new byte[12];

    private readonly int _saltBytes = key is null ? 0 : 32;

    /// <summary>Identifies the key without revealing it.</summary>
    public string KeyCheck { get; } =
        key is null ? "unencrypted"
        : key.Length is >= 32 and <= 1024
            ? Convert.ToHexStringLower(HKDF.DeriveKey(HashAlgorithmName.SHA256, key, 16, [], [.. "check"u8]))
        : throw new BackupException(
            ErrorCode.InvalidArgument,
            $"the key has {key.Length} bytes, but needs 32 to 1,024; create one with 'openssl rand -hex 32'"
        );

    public ArraySegment<byte> Encode(string path, ReadOnlySpan<byte> content)
    {
        using Compressor zstd = new(level: 3);
        byte[] stored = GC.AllocateUninitializedArray<byte>(
            _saltBytes + Compressor.GetCompressBound(content.Length) + TagBytes
        );
        Span<byte> frame = stored.AsSpan(_saltBytes, zstd.Wrap(content, stored.AsSpan(_saltBytes)));
        Span<byte> tag = stored.AsSpan(_saltBytes + frame.Length, TagBytes);
        if (key is null)
        {
            Hash(path, frame).CopyTo(tag);
        }
        else
        {
            RandomNumberGenerator.Fill(stored.AsSpan(0, _saltBytes));
            using AesGcm cipher = CreateCipher(path, stored);
            cipher.Encrypt(Nonce, frame, frame, tag);
        }

        return new(stored, 0, _saltBytes + frame.Length + TagBytes);
    }

    /// <param name="stored">It is decrypted in place.</param>
    /// <returns>Null if the object is damaged, or its content is longer than the limit.</returns>
    public byte[]? TryDecode(string path, byte[] stored, int maxBytes)
    {
        if (stored.Length <= _saltBytes + TagBytes)
        {
            return null;
        }

        Span<byte> frame = stored.AsSpan(_saltBytes..^TagBytes),
            tag = stored.AsSpan(^TagBytes);
        try
        {
            using AesGcm? cipher = key is null ? null : CreateCipher(path, stored);
            cipher?.Decrypt(Nonce, frame, tag, frame);
            if (
                (key is null && !tag.SequenceEqual(Hash(path, frame)))
                || Decompressor.GetDecompressedSize(frame) > (ulong)maxBytes
            )
            {
                return null;
            }

            using Decompressor zstd = new();
            byte[] content = new byte[Decompressor.GetDecompressedSize(frame)];
            return zstd.Unwrap(frame, content.AsSpan()) == content.Length ? content : null;
        }
        catch (Exception e) when (e is AuthenticationTagMismatchException or ZstdException)
        {
            return null;
        }
    }

    private static byte[] Hash(string path, ReadOnlySpan<byte> frame)
    {
        XxHash128 hash = new();
        hash.Append(Encoding.UTF8.GetBytes(path));
        hash.Append(frame);
        return hash.GetCurrentHash();
    }

    private AesGcm CreateCipher(string path, byte[] stored) =>
        new(
            HKDF.DeriveKey(HashAlgorithmName.SHA256, key!, 32, stored[.._saltBytes], Encoding.UTF8.GetBytes(path)),
            TagBytes
        );
}
