using Cairn.Hosting;
using Cairn.Maps.Stats;

namespace Cairn.Messaging.Tests.Hosting;

public sealed class ProcessUsageSamplerTests
{
    [Fact]
    public void Memory_is_reported_in_bytes_and_cpu_time_in_microseconds()
    {
        // A test process needs between 16 MiB and 32 GiB, so a value in any other unit is outside this range.
        const ulong LeastBytes = 1UL << 24;
        const ulong MostBytes = 1UL << 35;
        ulong cpuBeforeUs = (ulong)Environment.CpuUsage.TotalTime.TotalMicroseconds;

        ProcessUsage usage = ProcessUsageSampler.Sample();

        ulong cpuAfterUs = (ulong)Environment.CpuUsage.TotalTime.TotalMicroseconds;
        Assert.InRange(usage.CpuUs, cpuBeforeUs, cpuAfterUs);
        Assert.InRange(usage.MemoryBytes, LeastBytes, usage.PeakMemoryBytes);
        Assert.InRange(usage.PeakMemoryBytes, LeastBytes, MostBytes);
    }
}
