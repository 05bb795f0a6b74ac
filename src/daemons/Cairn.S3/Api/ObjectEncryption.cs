using System.Diagnostics.CodeAnalysis;
using System.Security.Cryptography;
using Google.Protobuf;

namespace Cairn.S3.Api;

/// <summary>
/// Finds the keys for SSE-C and SSE-S3. A customer's key is never stored, only a value from which a wrong one is
/// recognized.
/// </summary>
internal static class ObjectEncryption
{
    public const string Header = "x-amz-server-side-encryption";
    public const string CustomerPrefix = Header + "-customer-";
    public const string SourcePrefix = "x-amz-copy-source-server-side-encryption-customer-";
    public const string Algorithm = "AES256";

    private const int KeyBytes = 32;
    private const int SaltBytes = 16;

    /// <summary>
    /// Decides how a new object is encrypted: with the customer's key (SSE-C), with a master key (SSE-S3), or not at
    /// all.
    /// </summary>
    /// <returns>Null if it is not encrypted.</returns>
    public static async Task<EncryptionRecord?> ChooseAsync(S3Call call)
    {
        string? requested = call.Request[Header];
        Require(requested is not ("aws:kms" or "aws:kms:dsse"), NotImplemented, "SSE-KMS is not implemented.");
        Require(requested is null or Algorithm, InvalidArgument, $"{Header} must be {Algorithm}.");

        byte[]? customerKey = ReadCustomerKey(call, CustomerPrefix);
        if (customerKey is not null)
        {
            Require(requested is null, InvalidArgument, "SSE-C cannot be combined with SSE-S3.");

            // The customer's key is never stored, only a salted hash from which a wrong key is recognized.
            byte[] salt = RandomNumberGenerator.GetBytes(SaltBytes);
            byte[] keyCheck = HMACSHA256.HashData(customerKey, salt);
            return new EncryptionRecord { Salt = ByteString.CopyFrom(salt), KeyCheck = ByteString.CopyFrom(keyCheck) };
        }

        // SSE-S3 applies if the request asks for it, or if it is the bucket's default.
        if (requested is null && !call.Config.IsEncrypted)
        {
            return null;
        }

        string masterKey = await call.Gateway.MasterKeys.GetCurrentAsync(call.View, call.Token);
        return new EncryptionRecord { MasterKey = masterKey };
    }

    /// <summary>
    /// Returns the key of an object, and describes the encryption in the response unless it is the source of a copy.
    /// </summary>
    /// <returns>Null if the object is not encrypted.</returns>
    public static async Task<byte[]?> GetKeyAsync(S3Call call, EncryptionRecord? record, string prefix = CustomerPrefix)
    {
        byte[]? customerKey = ReadCustomerKey(call, prefix);
        CheckCustomerKey(record, customerKey);

        bool isCopySource = prefix != CustomerPrefix;
        if (!isCopySource)
        {
            Describe(call, record);
        }

        if (UsesMasterKey(record))
        {
            return await call.Gateway.MasterKeys.GetAsync(record.MasterKey, call.Token);
        }

        return customerKey;
    }

    /// <summary>Whether an object is encrypted with SSE-C.</summary>
    public static bool UsesCustomerKey([NotNullWhen(true)] EncryptionRecord? record) => record is { MasterKey: "" };

    /// <summary>Whether an object is encrypted with SSE-S3.</summary>
    public static bool UsesMasterKey([NotNullWhen(true)] EncryptionRecord? record) => record is { MasterKey: not "" };

    /// <summary>Sets the headers of the response that say how an object is encrypted.</summary>
    public static void Describe(S3Call call, EncryptionRecord? record)
    {
        if (UsesMasterKey(record))
        {
            call.Response.SetHeader(Header, Algorithm);
        }
        else if (UsesCustomerKey(record))
        {
            call.Response.SetHeader($"{CustomerPrefix}algorithm", Algorithm);
            byte[]? keyMd5 = TryParseBase64(call.Request[$"{CustomerPrefix}key-md5"]);
            if (keyMd5 is not null)
            {
                call.Response.SetHeader($"{CustomerPrefix}key-md5", Convert.ToBase64String(keyMd5));
            }
        }
    }

    /// <summary>Returns the ETag of an object or a part whose data has this MD5.</summary>
    public static string GetETag(byte[] md5, EncryptionRecord? record, byte[]? key)
    {
        if (!UsesCustomerKey(record))
        {
            return Convert.ToHexStringLower(md5);
        }

        // With SSE-C, the MD5 of the data would let anyone who can list the bucket confirm a guess.
        byte[] message = [0, .. md5];
        byte[] keyedHash = HMACSHA256.HashData(key!, message);
        return Convert.ToHexStringLower(keyedHash.AsSpan(0, MD5.HashSizeInBytes));
    }

    /// <summary>Requires the right key if an object is encrypted with SSE-C, and no key otherwise.</summary>
    private static void CheckCustomerKey(EncryptionRecord? record, byte[]? customerKey)
    {
        if (!UsesCustomerKey(record))
        {
            Require(customerKey is null, InvalidRequest, "The object is not encrypted with SSE-C.");
            return;
        }

        Require(customerKey is not null, InvalidRequest, "The object is encrypted with SSE-C, and its key is missing.");
        byte[] keyCheck = HMACSHA256.HashData(customerKey, record.Salt.Span);
        Require(
            CryptographicOperations.FixedTimeEquals(keyCheck, record.KeyCheck.Span),
            InvalidArgument,
            "The SSE-C key is not the one that the object is encrypted with."
        );
    }

    /// <summary>Decodes and validates the SSE-C key in the headers.</summary>
    /// <returns>Null if the request has none of the SSE-C headers with this prefix.</returns>
    private static byte[]? ReadCustomerKey(S3Call call, string prefix)
    {
        string? algorithm = call.Request[$"{prefix}algorithm"];
        string? encodedKey = call.Request[$"{prefix}key"];
        string? md5 = call.Request[$"{prefix}key-md5"];
        if (algorithm is null && encodedKey is null && md5 is null)
        {
            return null;
        }

        byte[]? key = TryParseBase64(encodedKey);
        Require(call.Http.Request.IsHttps, InvalidArgument, "SSE-C requires HTTPS.");
        Require(
            algorithm == Algorithm && key is { Length: KeyBytes },
            InvalidArgument,
            $"SSE-C needs the algorithm {Algorithm} and a key of 256 bits."
        );

        string actualMd5 = Convert.ToBase64String(MD5.HashData(key));
        Require(md5 == actualMd5, InvalidArgument, "The MD5 of the SSE-C key does not match.");
        return key;
    }
}
