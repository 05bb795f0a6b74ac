using Cairn.LoopNbd;
using Cairn.Nbd.Commands;

// cairn-nbd for hosts whose kernel has no nbd driver. It creates device nodes, so run 'private-dev' in its mount
// namespace first.
return await NbdCommandLine.Build(new LoopNbdDriver()).Parse(args).InvokeAsync();
