using System.Globalization;
using Cairn.Csi.Wire;
using Cairn.Hosting;
using Cairn.Volumes;
using Grpc.Core;

namespace Cairn.Csi.Controller;

/// <summary>Interprets the parameters of storage classes and volume attributes classes, and requested sizes.</summary>
internal static class VolumeParameters
{
    /// <summary>The prefix of the parameters that the sidecars add.</summary>
    public const string SidecarPrefix = "csi.storage.k8s.io/";

    private const string PoolKey = "pool";
    private const string EncryptedKey = "encrypted";
    private const long DefaultBytes = 1L << 30;
    private const long MaxBytes = 1L << 60;

    /// <summary>Returns the pool that the parameters name, or the driver's first pool if they name none.</summary>
    public static string GetPool(IDictionary<string, string> parameters, IReadOnlyList<string> pools)
    {
        if (!parameters.TryGetValue(PoolKey, out string? pool))
        {
            return pools[0];
        }

        if (!pools.Contains(pool))
        {
            throw Invalid($"pool '{pool}' is not one of the driver's pools ({string.Join(", ", pools)})");
        }

        return pool;
    }

    public static bool IsEncrypted(IDictionary<string, string> parameters)
    {
        if (!parameters.TryGetValue(EncryptedKey, out string? text))
        {
            return false;
        }

        if (!bool.TryParse(text, out bool isEncrypted))
        {
            throw Invalid($"invalid value '{text}' for {EncryptedKey}: expected true or false");
        }

        return isEncrypted;
    }

    /// <summary>Returns the I/O limits that the parameters set. An unknown parameter is an error.</summary>
    /// <param name="mutable">The parameters that can be changed later. They take precedence.</param>
    public static VolumeSettings GetLimits(IDictionary<string, string> parameters, IDictionary<string, string> mutable)
    {
        VolumeSettings settings = new();
        foreach (KeyValuePair<string, string> parameter in GetOwn(parameters))
        {
            if (parameter.Key is not (PoolKey or EncryptedKey))
            {
                settings = ApplyLimit(settings, parameter);
            }
        }

        foreach (KeyValuePair<string, string> parameter in GetOwn(mutable))
        {
            settings = ApplyLimit(settings, parameter);
        }

        return settings;
    }

    /// <summary>Returns the parameters without those that the sidecars add, sorted by key.</summary>
    public static IEnumerable<KeyValuePair<string, string>> GetOwn(IDictionary<string, string> parameters) =>
        parameters
            .Where(static p => !p.Key.StartsWith(SidecarPrefix, StringComparison.Ordinal))
            .OrderBy(static p => p.Key, StringComparer.Ordinal);

    /// <summary>
    /// Returns the size for a volume: the range's lower bound, or a default if it has none, raised to
    /// <paramref name="minBytes"/> and rounded up to whole blocks.
    /// </summary>
    public static long GetSize(CapacityRange? range, long minBytes)
    {
        // A bound of 0 means that the range does not specify it.
        long requiredBytes = range?.RequiredBytes ?? 0;
        long limitBytes = range is null || range.LimitBytes == 0 ? MaxBytes : range.LimitBytes;
        if (requiredBytes < 0 || limitBytes < 0)
        {
            throw Invalid("the capacity must not be negative");
        }

        long defaultBytes = Math.Min(DefaultBytes, RoundDownToBlock(limitBytes));
        long requestedBytes = requiredBytes > 0 ? requiredBytes : defaultBytes;
        long wantedBytes = Math.Max(requestedBytes, minBytes);

        return RoundUpWithinLimit(wantedBytes, limitBytes);
    }

    /// <summary>Rounds a size up to whole blocks, and throws OUT_OF_RANGE if the result is too large.</summary>
    private static long RoundUpWithinLimit(long wantedBytes, long limitBytes)
    {
        // A size that is too large is capped just above the maximum, so that rounding it up cannot overflow.
        long size = RoundUpToBlock(Math.Min(wantedBytes, MaxBytes + 1));
        if (size > limitBytes || size > MaxBytes)
        {
            throw Error(
                StatusCode.OutOfRange,
                $"the volume needs {wantedBytes} bytes in blocks of 4 KiB, but is limited to {limitBytes} bytes"
            );
        }

        return size;
    }

    /// <summary>Whether a size is within the range. A missing range and a limit of 0 do not restrict it.</summary>
    public static bool Contains(CapacityRange? range, long size)
    {
        if (range is null)
        {
            return true;
        }

        bool isWithinLimit = range.LimitBytes == 0 || size <= range.LimitBytes;
        return size >= range.RequiredBytes && isWithinLimit;
    }

    private static long RoundDownToBlock(long bytes) => bytes & -VolumePool.BlockBytes;

    private static long RoundUpToBlock(long bytes) => RoundDownToBlock(bytes + VolumePool.BlockBytes - 1);

    private static VolumeSettings ApplyLimit(VolumeSettings settings, KeyValuePair<string, string> parameter) =>
        parameter.Key switch
        {
            "iops" => settings with { OperationsPerSecond = ParseOperationsPerSecond(parameter) },
            "bps" => settings with { BytesPerSecond = ParseBytesPerSecond(parameter) },
            _ => throw Invalid(
                $"unknown parameter '{parameter.Key}': expected iops or bps, or in a storage class, pool or encrypted"
            ),
        };

    private static long ParseOperationsPerSecond(KeyValuePair<string, string> parameter)
    {
        if (!long.TryParse(parameter.Value, NumberStyles.None, CultureInfo.InvariantCulture, out long count))
        {
            throw CreateInvalidValueError(parameter, example: "1000");
        }

        return count;
    }

    private static long ParseBytesPerSecond(KeyValuePair<string, string> parameter)
    {
        // Kubernetes writes mebibytes as Mi.
        string text = parameter.Value.EndsWith('i') ? parameter.Value + "B" : parameter.Value;
        return QuantityParser.ParseBytes(text) ?? throw CreateInvalidValueError(parameter, example: "100Mi");
    }

    private static RpcException CreateInvalidValueError(KeyValuePair<string, string> parameter, string example) =>
        Invalid(
            $"invalid value '{parameter.Value}' for {parameter.Key}: expected a limit such as {example}, or 0 for none"
        );
}
