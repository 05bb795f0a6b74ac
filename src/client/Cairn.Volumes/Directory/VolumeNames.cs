using System.Globalization;
using System.Security.Cryptography;
using Cairn.Client;

namespace Cairn.Volumes.Directory;

/// <summary>What volumes and their objects are called.</summary>
internal static class VolumeNames
{
    private const int CharsMax = 128;

    /// <summary>Names appear in paths, URIs and unit names, so they may not contain characters that are special there.</summary>
    /// <exception cref="VolumeException">The name is not valid for a volume.</exception>
    public static void Check(string name)
    {
        if (name.Length is 0 or > CharsMax
            || !char.IsAsciiLetterOrDigit(name[0])
            || !name.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_' or '.'))
        {
            throw new VolumeException(
                ErrorCode.InvalidName,
                $"'{name}' can't be a volume's name: it begins with a letter or digit, "
                + $"and has letters, digits, '-', '_' and '.', {CharsMax} at most");
        }
    }

    /// <summary>
    /// Allows the names that are common for Ceph's snapshots, such as timestamps. Digits alone would mean a snapshot's number.
    /// </summary>
    /// <exception cref="VolumeException">The name is not valid for a snapshot.</exception>
    public static void CheckSnapshot(string name)
    {
        if (name.Length is 0 or > CharsMax
            || name.All(char.IsAsciiDigit)
            || !name.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_' or '.' or '+' or ':'))
        {
            throw new VolumeException(
                ErrorCode.InvalidName,
                $"'{name}' can't be a snapshot's name: "
                + $"it has letters, digits, '-', '_', '.', '+' and ':', {CharsMax} at most, and not only digits");
        }
    }

    public static string NewId() => RandomNumberGenerator.GetHexString(32, lowercase: true);

    public static string NamespaceOf(string id) => "volume:" + id;

    /// <summary>Where a volume's objects are.</summary>
    public static PoolContext DataOf(PoolContext pool, string id) => pool.WithNamespace(NamespaceOf(id));

    public static string ObjectName(long number) => number.ToString("x16", CultureInfo.InvariantCulture);
}
