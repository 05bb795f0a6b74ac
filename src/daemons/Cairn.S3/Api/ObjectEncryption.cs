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

    /// <summary>Decides how a new object is encrypted.</summary>
    public static async Task<EncryptionRecord?> ChooseAsync(S3Call call)
    {
        string? requested = call.Request[Header];
        Require(requested is not ("aws:kms" or "aws:kms:dsse"), NotImplemented, "SSE-KMS is not implemented.");
        Require(requested is null or Algorithm, InvalidArgument, $"{Header} must be {Algorithm}.");
        if (ReadCustomerKey(call, CustomerPrefix) is { } key)
        {
            Require(requested is null, InvalidArgument, "SSE-C cannot be combined with SSE-S3.");
            byte[] salt = RandomNumberGenerator.GetBytes(16);
            return new()
            {
                Salt = ByteString.CopyFrom(salt),
                KeyCheck = ByteString.CopyFrom(HMACSHA256.HashData(key, salt)),
            };
        }

        return requested is null && !call.Config.IsEncrypted
            ? null
            : new() { MasterKey = await call.Gateway.MasterKeys.GetCurrentAsync(call.View, call.Token) };
    }

    /// <summary>
    /// Returns the key of an object, and describes the encryption in the response unless it is the source of a copy.
    /// </summary>
    public static async Task<byte[]?> GetKeyAsync(S3Call call, EncryptionRecord? record, string prefix = CustomerPrefix)
    {
        byte[]? key = ReadCustomerKey(call, prefix);
        bool isCustomer = record is { MasterKey: "" };
        Require(
            isCustomer == key is not null,
            InvalidRequest,
            isCustomer
                ? "The object is encrypted with SSE-C, and its key is missing."
                : "The object is not encrypted with SSE-C."
        );
        Require(
            key is null
                || CryptographicOperations.FixedTimeEquals(
                    HMACSHA256.HashData(key, record!.Salt.Span),
                    record.KeyCheck.Span
                ),
            InvalidArgument,
            "The SSE-C key is not the one that the object is encrypted with."
        );
        Describe(call, prefix == CustomerPrefix ? record : null);
        return key ?? (record is null ? null : await call.Gateway.MasterKeys.GetAsync(record.MasterKey, call.Token));
    }

    public static void Describe(S3Call call, EncryptionRecord? record)
    {
        if (record is not null)
        {
            call.SetHeader(record.MasterKey == "" ? $"{CustomerPrefix}algorithm" : Header, Algorithm);
            call.SetHeader(
                $"{CustomerPrefix}key-md5",
                record.MasterKey == ""
                    ? TryParseBase64(call.Request[$"{CustomerPrefix}key-md5"]) is { } md5
                        ? Convert.ToBase64String(md5)
                        : null
                    : null
            );
        }
    }

    /// <summary>
    /// Returns an ETag. With SSE-C, the MD5 of the data would let anyone who can list the bucket confirm a guess.
    /// </summary>
    public static string GetETag(byte[] md5, EncryptionRecord? record, byte[]? key) =>
        Convert.ToHexStringLower(
            record is { MasterKey: "" } ? HMACSHA256.HashData(key!, (byte[])[0, .. md5]).AsSpan(0, 16) : md5
        );

    private static byte[]? ReadCustomerKey(S3Call call, string prefix)
    {
        (string? algorithm, string? text, string? md5) = (
            call.Request[$"{prefix}algorithm"],
            call.Request[$"{prefix}key"],
            call.Request[$"{prefix}key-md5"]
        );
        if ((algorithm ?? text ?? md5) is null)
        {
            return null;
        }

        byte[]? key = TryParseBase64(text);
        Require(call.Http.Request.IsHttps, InvalidArgument, "SSE-C requires HTTPS.");
        Require(
            algorithm == Algorithm && key is { Length: 32 },
            InvalidArgument,
            $"SSE-C needs the algorithm {Algorithm} and a key of 256 bits."
        );
        Require(
            md5 == Convert.ToBase64String(MD5.HashData(key)),
            InvalidArgument,
            "The MD5 of the SSE-C key does not match."
        );
        return key;
    }
}
