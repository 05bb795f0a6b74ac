using System.Security.Cryptography;
using System.Text;
using Cairn.Buckets.Records;

namespace Cairn.Backups.Archives;

/// <summary>The names of buckets as sources of backups: s3://NAME for one, and s3:// for all.</summary>
public static class BucketPath
{
    /// <summary>The start of each name. By itself, it stands for all buckets.</summary>
    public const string Prefix = "s3://";

    /// <summary>Returns whether a source names buckets, rather than a pool or a volume.</summary>
    public static bool IsBucket(string source) => source.StartsWith(Prefix, StringComparison.Ordinal);

    /// <summary>Returns the bucket's name, with or without the prefix in the argument.</summary>
    public static string GetName(string source) => IsBucket(source) ? source[Prefix.Length..] : source;

    internal static string Format(BucketRecord bucket) => Prefix + bucket.Name;

    /// <summary>Returns the ID of a bucket's chain. A recovery preserves it, and so does a restore in place.</summary>
    internal static string GetChainId(BucketRecord bucket)
    {
        byte[] digest = SHA256.HashData(Encoding.UTF8.GetBytes($"{Format(bucket)} {bucket.CreatedMs}"));
        return Convert.ToHexStringLower(digest)[..BackupChain.IdLength];
    }
}
