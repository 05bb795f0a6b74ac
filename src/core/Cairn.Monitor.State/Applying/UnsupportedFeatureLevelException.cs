namespace Cairn.Monitor.State.Applying;

/// <summary>The Raft log uses a feature level that this release does not support.</summary>
public sealed class UnsupportedFeatureLevelException(uint required, uint supported)
    : Exception(
        $"cannot apply the Raft log: it requires feature level {required}, but this release supports only {supported}; "
        + "upgrade this monitor to the release that the other monitors run"), IHasErrorCode
{
    public ErrorCode Code => ErrorCode.UpgradeRequired;

    /// <exception cref="UnsupportedFeatureLevelException">The required feature level is higher than the supported one.</exception>
    public static void ThrowIfNewer(uint required, uint supported)
    {
        if (required > supported)
        {
            throw new UnsupportedFeatureLevelException(required, supported);
        }
    }
}
