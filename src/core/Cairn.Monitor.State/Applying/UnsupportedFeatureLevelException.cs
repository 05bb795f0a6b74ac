using Cairn.Maps;

namespace Cairn.Monitor.State.Applying;

/// <summary>A Raft log, snapshot or backup uses a feature level that this release does not support.</summary>
public sealed class UnsupportedFeatureLevelException(ErrorCode code, string message) : Exception(message), IHasErrorCode
{
    public ErrorCode Code => code;

    /// <exception cref="UnsupportedFeatureLevelException">
    /// The required feature level is higher than the supported one.
    /// </exception>
    public static void ThrowIfNewer(uint required, uint supported)
    {
        if (required > supported)
        {
            throw new UnsupportedFeatureLevelException(
                ErrorCode.UpgradeRequired,
                $"cannot apply the Raft log: it requires feature level {required}, "
                    + $"but this release supports only {supported}; "
                    + "upgrade this monitor to the release that the other monitors run"
            );
        }
    }

    /// <exception cref="UnsupportedFeatureLevelException">This release does not implement the level.</exception>
    internal static void ThrowIfUnknown(uint level)
    {
        if (level < FeatureLevel.Oldest)
        {
            throw new UnsupportedFeatureLevelException(
                ErrorCode.NotSupported,
                $"cannot read the monitor's data at feature level {level}: it was written by a version older than 0.1. "
                    + "Nothing was changed; run the version that wrote it, and copy the data to a new cluster"
            );
        }

        if (level != FeatureLevel.TestOnly)
        {
            ThrowIfNewer(level, FeatureLevel.Latest);
        }
    }

    internal static UnsupportedFeatureLevelException CreateNotReplayable(uint level, string reason) =>
        new(
            ErrorCode.NotSupported,
            $"cannot read the monitor's data at feature level {level}: {reason}. Nothing was changed; "
                + "start all monitors with release 0.1, run 'cairn mon backup FILE', "
                + "and use 'cairn-mon restore' of this release with that file and an empty data directory"
        );
}
