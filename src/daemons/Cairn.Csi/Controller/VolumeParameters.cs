using System.Globalization;
using Cairn.Admin;
using Cairn.Csi.Wire;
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

    public static string GetPool(IDictionary<string, string> parameters, IReadOnlyList<string> pools) =>
        !parameters.TryGetValue(PoolKey, out string? pool) ? pools[0]
        : pools.Contains(pool) ? pool
        : throw Invalid($"pool '{pool}' is not one of the driver's pools ({string.Join(", ", pools)})");

    public static bool IsEncrypted(IDictionary<string, string> parameters) =>
        parameters.TryGetValue(EncryptedKey, out string? text)
        && (
            bool.TryParse(text, out bool value)
                ? value
                : throw Invalid($"invalid value '{text}' for {EncryptedKey}: expected true or false")
        );

    /// <param name="mutable">The parameters that can be changed later. They take precedence.</param>
    public static VolumeSettings GetLimits(
        IDictionary<string, string> parameters,
        IDictionary<string, string> mutable
    ) =>
        GetOwn(parameters)
            .Where(static p => p.Key is not (PoolKey or EncryptedKey))
            .Concat(GetOwn(mutable))
            .Aggregate(new VolumeSettings(), static (settings, p) => p.Key switch
                {
                    "iops" => settings with
                    {
                        OperationsPerSecond = ParseCount(p.Value) ?? throw CreateInvalidValueError(p, "1000"),
                    },
                    // Kubernetes writes mebibytes as Mi.
                    "bps" => settings with
                    {
                        BytesPerSecond = QuantityParser.ParseBytes(p.Value.EndsWith('i') ? p.Value + "B" : p.Value)
                            ?? throw CreateInvalidValueError(p, "100Mi"),
                    },
                    _ => throw Invalid(
                        $"unknown parameter '{p.Key}': expected iops or bps, or in a storage class, pool or encrypted"
                    ),
                });

    public static IEnumerable<KeyValuePair<string, string>> GetOwn(IDictionary<string, string> parameters) =>
        parameters
            .Where(static p => !p.Key.StartsWith(SidecarPrefix, StringComparison.Ordinal))
            .OrderBy(static p => p.Key, StringComparer.Ordinal);

    /// <summary>
    /// Returns the smallest possible size in the range, or a default if the range has no lower bound.
    /// </summary>
    public static long GetSize(CapacityRange? range, long minBytes)
    {
        (long required, long limit) = (
            range?.RequiredBytes ?? 0,
            range?.LimitBytes is { } bytes and not 0 ? bytes : MaxBytes
        );
        if (required < 0 || limit < 0)
        {
            throw Invalid("the capacity must not be negative");
        }

        long wanted = Math.Max(
            required > 0 ? required : Math.Min(DefaultBytes, limit & -VolumePool.BlockBytes),
            minBytes
        );
        long size = (Math.Min(wanted, MaxBytes + 1) + VolumePool.BlockBytes - 1) & -VolumePool.BlockBytes;
        return size <= Math.Min(limit, MaxBytes)
            ? size
            : throw Error(
                StatusCode.OutOfRange,
                $"the volume needs {wanted} bytes in blocks of 4 KiB, but is limited to {limit} bytes"
            );
    }

    public static bool Contains(CapacityRange? range, long size) =>
        range is null || (size >= range.RequiredBytes && (range.LimitBytes == 0 || size <= range.LimitBytes));

    private static long? ParseCount(string text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long count) ? count : null;

    private static RpcException CreateInvalidValueError(KeyValuePair<string, string> parameter, string example) =>
        Invalid(
            $"invalid value '{parameter.Value}' for {parameter.Key}: expected a limit such as {example}, or 0 for none"
        );
}
