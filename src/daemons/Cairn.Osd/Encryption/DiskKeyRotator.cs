using Cairn.Maps.Wire;
using Cairn.Messaging.ControlPlane;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Encryption;

/// <summary>
/// Replaces the disk key of a running OSD whenever the map asks for that, and finishes an interrupted rotation.
/// </summary>
internal sealed class DiskKeyRotator(
    DiskKeyManager keys,
    Func<EncryptionPolicy> getPolicy,
    TimeProvider time,
    ILogger logger
)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(10);

    /// <summary>
    /// Polls the policy until canceled. When its key epoch changes, the rotation is advanced one step at a time until
    /// nothing is left to do.
    /// </summary>
    public async Task RunAsync(CancellationToken stopping)
    {
        uint finishedEpoch = 0;
        while (true)
        {
            try
            {
                EncryptionPolicy policy = getPolicy();
                if (policy.KeyEpoch != finishedEpoch)
                {
                    bool hasAdvanced = await keys.AdvanceRotationAsync(policy, stopping);
                    if (hasAdvanced)
                    {
                        continue; // The next step follows without a delay.
                    }

                    finishedEpoch = policy.KeyEpoch;
                }

                await Task.Delay(PollInterval, time, stopping);
            }
            catch (Exception e) when (e is IOException or MonitorException or OsdStartException)
            {
                logger.KeyRotationFailed(e.Message);
                await Task.Delay(RetryDelay, time, stopping);
            }
        }
    }
}
