using Cairn.Common;
using Cairn.Crush.Mapping;
using Cairn.Erasure;
using Cairn.Linux;

namespace Cairn.App.Kernels;

/// <summary>
/// Passes the loops in kernels.c to the core. Under the JIT compiler, the core selects its own vector code instead.
/// </summary>
internal static unsafe class NativeKernels
{
    public static void InstallIfLinked()
    {
        // Kernels.targets sets this switch.
        if (AppContext.TryGetSwitch("Cairn.HasNativeKernels", out bool isLinked) && isLinked)
        {
            Install(KernelTable.SelectForThisCpu());
        }
    }

    public static void Install(KernelTable table)
    {
        Crc32C.NativeKernel = (delegate* unmanaged<uint, byte*, nint, uint>)table.Crc32C;
        CodingMatrix.NativeKernel = (delegate* unmanaged<byte**, void*, nint, nint, nint, void>)table.CodingMatrix;
        CrushMapper.NativeKernel = (delegate* unmanaged<void*, int, int*, float*, float*, void>)table.Straw2;
    }
}
