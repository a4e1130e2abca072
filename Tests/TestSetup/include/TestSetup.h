// Linking this target changes how Swift Testing runs; see TestSetup.c. There is nothing to call.
