using System.Globalization;
using System.Security.Cryptography;
using Cairn.Client;

namespace Cairn.Volumes.Directory;

/// <summary>The naming rules for volumes and their objects.</summary>
internal static class VolumeNames
{
    private const int MaxChars = 128;

    /// <summary>
    /// Validates a volume name. Names appear in paths, URIs and unit names, so they must not contain characters that are special there.
    /// </summary>
    /// <exception cref="VolumeException">The name is not valid for a volume.</exception>
    public static void Validate(string name)
    {
        if (name.Length is 0 or > MaxChars
            || !char.IsAsciiLetterOrDigit(name[0])
            || !name.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_' or '.'))
        {
            throw new VolumeException(
                ErrorCode.InvalidName,
                $"invalid volume name '{name}': it must start with a letter or digit, contain only letters, digits, '-', '_' and '.', "
                + $"and be at most {MaxChars} characters long");
        }
    }

    /// <summary>
    /// Validates a snapshot name. Names that are common in Ceph, such as timestamps, are allowed. A name of only digits would be ambiguous
    /// with a snapshot ID.
    /// </summary>
    /// <exception cref="VolumeException">The name is not valid for a snapshot.</exception>
    public static void ValidateSnapshot(string name)
    {
        if (name.Length is 0 or > MaxChars
            || name.All(char.IsAsciiDigit)
            || !name.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_' or '.' or '+' or ':'))
        {
            throw new VolumeException(
                ErrorCode.InvalidName,
                $"invalid snapshot name '{name}': it must contain only letters, digits, '-', '_', '.', '+' and ':', "
                + $"must not be all digits, and must be at most {MaxChars} characters long");
        }
    }

    public static string NewId() => RandomNumberGenerator.GetHexString(32, lowercase: true);

    public static string GetNamespace(string id) => "volume:" + id;

    /// <summary>Returns the pool context that contains a volume's data objects.</summary>
    public static PoolContext GetDataContext(PoolContext pool, string id) => pool.WithNamespace(GetNamespace(id));

    public static string GetObjectName(long number) => number.ToString("x16", CultureInfo.InvariantCulture);
}
