using System.Text;
using System.Text.Unicode;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Backups.Stores;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;
using Cairn.Common;

namespace Cairn.Backups.Buckets;

/// <summary>Converts between the attributes of a version and the types of the AWS SDK.</summary>
internal static class RemoteAttributes
{
    private const string RedirectHeader = "x-amz-website-redirect-location";

    private const string MetadataPrefix = "x-amz-meta-";

    /// <summary>The metadata in which a copy records its origin, as SOURCE/INCARNATION/PLACE/VERSION/FINGERPRINT.</summary>
    private const string OriginHeader = MetadataPrefix + "cairn-origin";

    public static DateTime ToTime(long unixMs) => Timestamp.FromUnixMs(unixMs).UtcDateTime;

    /// <summary>Converts an entry of a listing of objects or of versions.</summary>
    public static ObjectRecord Parse(S3Object listed)
    {
        S3ObjectVersion? version = listed as S3ObjectVersion;
        string id = string.IsNullOrEmpty(version?.VersionId) ? VersionRules.NullId : version.VersionId;
        bool isDeleteMarker = version?.IsDeleteMarker == true;
        return new ObjectRecord
        {
            Id = id,
            IsNull = id == VersionRules.NullId,
            IsDeleteMarker = isDeleteMarker,
            ModifiedMs = ToUnixMs(listed.LastModified),
            Size = isDeleteMarker ? 0 : listed.Size ?? 0,
            Etag = isDeleteMarker ? "" : listed.ETag?.Trim('"') ?? "",
        };
    }

    /// <summary>Returns a listed version with everything that the response to a HEAD request says about it.</summary>
    public static ObjectRecord Parse(ObjectRecord listed, GetObjectMetadataResponse head)
    {
        ObjectRecord version = listed.Clone();
        AddHeader(version, RedirectHeader, head.WebsiteRedirectLocation);
        foreach (string name in head.Metadata.Keys)
        {
            string value = head.Metadata[name] ?? "";
            if (name.StartsWith(VerbatimHeaderHandler.Prefix, StringComparison.OrdinalIgnoreCase))
            {
                AddHeader(version, name[VerbatimHeaderHandler.Prefix.Length..], value);
            }
            else if (!name.Equals(OriginHeader, StringComparison.OrdinalIgnoreCase))
            {
                version.Headers.Add(new Pair { Name = name.ToLowerInvariant(), Value = value });
            }
            else if (
                value.Split('/') is [string source, string incarnation, string place, string id, string fingerprint]
            )
            {
                version.Origin = new OriginRecord
                {
                    Source = source,
                    Incarnation = incarnation,
                    Place = place,
                    VersionId = id,
                    Fingerprint = fingerprint,
                };
            }
        }

        if (head.ObjectLockMode is not null && head.ObjectLockRetainUntilDate is not null)
        {
            version.RetentionMode = head.ObjectLockMode.Value.ToUpperInvariant();
            version.RetainUntilMs = ToUnixMs(head.ObjectLockRetainUntilDate);
        }

        if (head.ObjectLockLegalHoldStatus is not null)
        {
            version.LegalHold = head.ObjectLockLegalHoldStatus == ObjectLockLegalHoldStatus.On;
        }

        string? encryption = head.ServerSideEncryptionMethod?.Value;
        if (!string.IsNullOrEmpty(encryption))
        {
            version.Encryption = new EncryptionRecord { MasterKey = encryption };
        }

        return version;
    }

    /// <summary>Whether the SDK can send the headers of a version, in which each character stands for one byte.</summary>
    public static bool HasUtf8Headers(ObjectRecord version) =>
        version.Headers.All(static header => Utf8.IsValid(Encoding.Latin1.GetBytes(header.Value)));

    /// <summary>Sets the content headers, the metadata and the origin of an upload.</summary>
    public static void Format(ObjectRecord version, HeadersCollection headers, MetadataCollection metadata)
    {
        // Without a type, the SDK would guess one from the key.
        headers.ContentType = "binary/octet-stream";
        foreach (Pair header in version.Headers)
        {
            string text = Encoding.UTF8.GetString(Encoding.Latin1.GetBytes(header.Value));
            if (header.Name.StartsWith(MetadataPrefix, StringComparison.Ordinal))
            {
                metadata[header.Name] = text;
            }
            else
            {
                headers[header.Name] = text;
            }
        }

        OriginRecord origin = version.Origin;
        metadata[OriginHeader] =
            $"{origin.Source}/{origin.Incarnation}/{origin.Place}/{origin.VersionId}/{origin.Fingerprint}";
    }

    public static List<Tag> FormatTags(ObjectRecord version) =>
        [.. version.Tags.Select(static tag => new Tag { Key = tag.Name, Value = tag.Value })];

    private static long ToUnixMs(DateTime? time) =>
        time is null ? 0 : new DateTimeOffset(time.Value.ToUniversalTime()).ToUnixTimeMilliseconds();

    private static void AddHeader(ObjectRecord version, string name, string? value)
    {
        if (!string.IsNullOrEmpty(value))
        {
            version.Headers.Add(new Pair { Name = name.ToLowerInvariant(), Value = value });
        }
    }
}
