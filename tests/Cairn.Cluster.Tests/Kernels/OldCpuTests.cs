using System.Runtime.InteropServices;
using Cairn.Cluster.Tests.Harness;
using Cairn.Linux;

namespace Cairn.Cluster.Tests.Kernels;

/// <summary>
/// Runs the executable from <c>scripts/build</c> on emulated CPUs, which reject the instructions that they lack.
/// </summary>
public sealed class OldCpuTests
{
    [Theory]
    [InlineData("Nehalem")] // This is exactly x86-64-v2.
    [InlineData("SandyBridge")] // It has AVX, but not AVX2.
    public async Task The_native_executable_computes_the_same_placements_on_an_old_CPU(string cpu)
    {
        Assert.SkipWhen(
            File.Exists(CairnExecutable.GetPath("cairn.dll")),
            "the JIT compiler adapts the managed build to the CPU"
        );
        Assert.SkipUnless(
            RuntimeInformation.ProcessArchitecture == Architecture.X64,
            "the executable is not built for x86-64"
        );
        string map = Path.Combine(AppContext.BaseDirectory, "Kernels/uneven.crush");
        string[] command =
        [
            CairnExecutable.GetPath("cairn"),
            "crush",
            "test",
            "-i",
            map,
            "--num-rep",
            "3",
            "--show-mappings",
        ];
        using CancellationTokenSource limit = new(Hang.Limit);

        // QEMU keeps a record for each page of the address space that the garbage collector reserves, so the heap is
        // limited to 256 MiB.
        string emulated = await Tool.RunAsync(
            ["qemu-x86_64", "-cpu", cpu, "-E", "DOTNET_GCHeapHardLimit=10000000", .. command],
            limit.Token
        );

        Assert.Contains("x 1023 [", emulated, StringComparison.Ordinal);
        Assert.Equal(await Tool.RunAsync(command, limit.Token), emulated);
    }
}
