using System.IO.Compression;
using System.IO.Hashing;
using System.Security.Cryptography;
using System.Text;
using Cairn.Common;

namespace Cairn.Backups.Format;

/// <summary>
/// Compresses an object, and encrypts or checksums it together with its path, so that no other can replace it.
/// </summary>
/// <remarks>
/// A stored object consists of a salt if it is encrypted, a Zstandard frame, and a tag, which is either that of AES-GCM
/// or a checksum. Each encryption has a key of its own, derived from the salt, so the constant nonce is never used
/// twice with one key.
/// </remarks>
internal sealed class BackupObjectCodec(byte[]? key)
{
    /// <summary>The <see cref="KeyCheck"/> of a target without a key.</summary>
    public const string Unencrypted = "unencrypted";

    /// <summary>The length of the <see cref="KeyCheck"/> of a key.</summary>
    public const int KeyCheckDigits = 2 * KeyCheckBytes;

    /// <summary>The level of Proxmox Backup Server. Compression limits the rate of a backup, and level 3 is far slower.</summary>
    private const int CompressionLevel = 1;

    /// <summary>This value lets Zstandard choose the size of its window from the level.</summary>
    private const int AutomaticWindow = 0;

    private const int KeyCheckBytes = 16;
    private const int MinKeyBytes = 32;
    private const int MaxKeyBytes = 1024;
    private const int AesKeyBytes = 32;
    private const int SaltBytes = 32;
    private const int NonceBytes = 12;
    private const int TagBytes = 16;

    private static readonly byte[] Nonce = new byte[NonceBytes];

    /// <summary>The offset of the frame in a stored object, which is the length of its salt.</summary>
    private readonly int _frameOffset = key is null ? 0 : SaltBytes;

    public bool IsEncrypted => key is not null;

    /// <summary>Identifies the key without revealing it.</summary>
    public string KeyCheck { get; } = CreateKeyCheck(key);

    /// <summary>Returns the most bytes that the stored form of an object of this length can have.</summary>
    public int GetMaxStoredBytes(int contentBytes)
    {
        int maxFrameBytes = (int)ZstandardEncoder.GetMaxCompressedLength(contentBytes);
        return _frameOffset + maxFrameBytes + TagBytes;
    }

    /// <summary>
    /// Returns the stored form of an object: a salt if it is encrypted, the compressed frame, and a tag.
    /// </summary>
    public ArraySegment<byte> Encode(string path, ReadOnlySpan<byte> content)
    {
        byte[] stored = GC.AllocateUninitializedArray<byte>(GetMaxStoredBytes(content.Length));
        return Encode(path, content, stored);
    }

    /// <summary>Writes the stored form of an object to the start of an array, and returns that part of it.</summary>
    /// <param name="stored">Must have the length that <see cref="GetMaxStoredBytes"/> returns, or more.</param>
    public ArraySegment<byte> Encode(string path, ReadOnlySpan<byte> content, byte[] stored)
    {
        // _frameOffset is the length of the salt, which is 0 without encryption.
        Span<byte> room = stored.AsSpan(_frameOffset..^TagBytes);
        bool fits = ZstandardEncoder.TryCompress(content, room, out int frameBytes, CompressionLevel, AutomaticWindow);
        Invariant.Require(fits, $"{path} cannot be compressed into {room.Length} bytes");

        Span<byte> frame = stored.AsSpan(_frameOffset, frameBytes);
        Span<byte> tag = stored.AsSpan(_frameOffset + frameBytes, TagBytes);
        if (key is null)
        {
            Hash(path, frame).CopyTo(tag);
        }
        else
        {
            // The constant nonce is safe, because CreateCipher derives a key for each object from this random salt.
            RandomNumberGenerator.Fill(stored.AsSpan(0, SaltBytes));
            using AesGcm cipher = CreateCipher(path, stored);
            cipher.Encrypt(Nonce, plaintext: frame, ciphertext: frame, tag);
        }

        return new ArraySegment<byte>(stored, 0, _frameOffset + frameBytes + TagBytes);
    }

    /// <summary>Returns the content of a stored object.</summary>
    /// <param name="stored">It is decrypted in place.</param>
    /// <returns>Null if the object is damaged, or its content is longer than the limit.</returns>
    public byte[]? TryDecode(string path, byte[] stored, int maxBytes)
    {
        // A stored object consists of a salt (_frameOffset bytes, none without a key), the compressed frame, and a tag.
        if (stored.Length <= _frameOffset + TagBytes)
        {
            return null;
        }

        // The tag at the end authenticates the compressed frame if there is a key, and is its checksum otherwise.
        Span<byte> frame = stored.AsSpan(_frameOffset..^TagBytes);
        Span<byte> tag = stored.AsSpan(^TagBytes);
        try
        {
            if (key is null)
            {
                bool isChecksumValid = tag.SequenceEqual(Hash(path, frame));
                return isChecksumValid ? TryDecompress(frame, maxBytes) : null;
            }

            // Each object has its own key, derived from its salt, so the nonce is constant. A wrong tag makes Decrypt
            // throw.
            using (AesGcm cipher = CreateCipher(path, stored))
            {
                cipher.Decrypt(Nonce, ciphertext: frame, tag, plaintext: frame);
            }

            return TryDecompress(frame, maxBytes);
        }
        catch (AuthenticationTagMismatchException)
        {
            return null;
        }
    }

    /// <exception cref="BackupException">The key is too short or too long.</exception>
    private static string CreateKeyCheck(byte[]? key)
    {
        if (key is null)
        {
            return Unencrypted;
        }

        if (key.Length is < MinKeyBytes or > MaxKeyBytes)
        {
            throw new BackupException(
                ErrorCode.InvalidArgument,
                $"the key has {key.Length} bytes, but needs 32 to 1,024; create one with 'openssl rand -hex 32'"
            );
        }

        byte[] check = HKDF.DeriveKey(HashAlgorithmName.SHA256, key, KeyCheckBytes, salt: [], info: [.. "check"u8]);
        return Convert.ToHexStringLower(check);
    }

    /// <returns>
    /// Null if the frame is damaged, or its content is longer than the limit or does not have the stated length.
    /// </returns>
    private static byte[]? TryDecompress(ReadOnlySpan<byte> frame, int maxBytes)
    {
        if (!ZstandardDecoder.TryGetMaxDecompressedLength(frame, out long length) || length > maxBytes)
        {
            return null;
        }

        byte[] content = GC.AllocateUninitializedArray<byte>((int)length);
        bool isIntact = ZstandardDecoder.TryDecompress(frame, content, out int written);
        return isIntact && written == content.Length ? content : null;
    }

    private static byte[] Hash(string path, ReadOnlySpan<byte> frame)
    {
        XxHash128 hash = new();
        hash.Append(Encoding.UTF8.GetBytes(path));
        hash.Append(frame);
        return hash.GetCurrentHash();
    }

    /// <summary>Derives the cipher for one object from its path, and from the salt at its start.</summary>
    private AesGcm CreateCipher(string path, byte[] stored)
    {
        byte[] salt = stored[..SaltBytes];
        byte[] info = Encoding.UTF8.GetBytes(path);
        byte[] objectKey = HKDF.DeriveKey(HashAlgorithmName.SHA256, key!, AesKeyBytes, salt, info);
        return new AesGcm(objectKey, TagBytes);
    }
}
