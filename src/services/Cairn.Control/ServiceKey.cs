using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;

namespace Cairn.Control;

/// <summary>Seals the secrets that a service keeps in its catalog, with AES-256-GCM. It is thread-safe.</summary>
/// <remarks>
/// A sealed secret consists of the key's ID (8 bytes), a random nonce (12 bytes), the ciphertext and the tag
/// (16 bytes). The ID is the start of the key's SHA-256 hash. The associated data is a context that names the secret's
/// record, so a client that can write the catalog cannot move a secret to another record.
/// </remarks>
public sealed class ServiceKey
{
    private const int IdBytes = sizeof(ulong);
    private const int NonceBytes = 12;
    private const int HeaderBytes = IdBytes + NonceBytes;
    private const int TagBytes = 16;

    private readonly byte[] _key;

    internal ServiceKey(byte[] key)
    {
        _key = key;
        Id = BinaryPrimitives.ReadUInt64BigEndian(SHA256.HashData(key));
    }

    internal ulong Id { get; }

    /// <summary>Encrypts a secret of any length. The result is 36 bytes longer.</summary>
    /// <param name="context">Identifies the record. Unsealing needs the same text.</param>
    public byte[] Seal(byte[] secret, string context)
    {
        byte[] sealedSecret = new byte[HeaderBytes + secret.Length + TagBytes];
        BinaryPrimitives.WriteUInt64BigEndian(sealedSecret, Id);

        Span<byte> nonce = sealedSecret.AsSpan(IdBytes, NonceBytes);
        RandomNumberGenerator.Fill(nonce);

        Span<byte> ciphertext = sealedSecret.AsSpan(HeaderBytes, secret.Length);
        Span<byte> tag = sealedSecret.AsSpan(^TagBytes);
        using AesGcm aes = new(_key, TagBytes);
        aes.Encrypt(nonce, secret, ciphertext, tag, Encoding.UTF8.GetBytes(context));
        return sealedSecret;
    }

    /// <summary>Returns the ID of the key that has sealed a secret, or null if the bytes are too short.</summary>
    internal static ulong? ReadId(ReadOnlySpan<byte> sealedSecret)
    {
        bool isComplete = sealedSecret.Length >= HeaderBytes + TagBytes;
        return isComplete ? BinaryPrimitives.ReadUInt64BigEndian(sealedSecret) : null;
    }

    /// <summary>Decrypts a secret that this key has sealed. It never contacts the monitors.</summary>
    /// <returns>Null if the secret has been altered, or belongs to another context or key.</returns>
    public byte[]? TryUnseal(ReadOnlySpan<byte> sealedSecret, string context)
    {
        if (ReadId(sealedSecret) != Id)
        {
            return null;
        }

        ReadOnlySpan<byte> nonce = sealedSecret.Slice(IdBytes, NonceBytes);
        ReadOnlySpan<byte> ciphertext = sealedSecret[HeaderBytes..^TagBytes];
        ReadOnlySpan<byte> tag = sealedSecret[^TagBytes..];

        byte[] secret = new byte[ciphertext.Length];
        using AesGcm aes = new(_key, TagBytes);
        try
        {
            aes.Decrypt(nonce, ciphertext, tag, secret, Encoding.UTF8.GetBytes(context));
            return secret;
        }
        catch (AuthenticationTagMismatchException)
        {
            return null;
        }
    }
}
