using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace Cairn.Client.DependencyInjection;

/// <summary>
/// Checks that the monitors respond and, optionally, that one PG of a pool does. The client is resolved within the
/// check, so that invalid options are reported as a failure.
/// </summary>
internal sealed class CairnHealthCheck(Func<ICairnClient> getClient, string? pool) : IHealthCheck
{
    /// <summary>
    /// Checks that the monitors respond and, if a pool is configured, that it serves a read. A failure is thrown, and
    /// the health check service reports it.
    /// </summary>
    public async Task<HealthCheckResult> CheckHealthAsync(
        HealthCheckContext context,
        CancellationToken cancellationToken = default
    )
    {
        try
        {
            ICairnClient client = getClient();
            await client.ConnectAsync(cancellationToken).ConfigureAwait(false);
            await client.RefreshMapAsync(cancellationToken).ConfigureAwait(false);
            if (pool is not null)
            {
                IPoolContext opened = await client.OpenPoolAsync(pool, cancellationToken).ConfigureAwait(false);
                await opened.StatAsync("health-check", cancellationToken).ConfigureAwait(false);
            }
        }
        catch (ObjectNotFoundException)
        {
            // The object need not exist. This reply also shows that its PG is serving.
        }

        return HealthCheckResult.Healthy();
    }
}
